// SPDX-License-Identifier: Apache-2.0

// Package jcs implements the lateral TCP cache protocol of Apache JCS and its discovery
// datagrams, with the classes of JCS 1.3, 1.3.3, 2, 3 and 4.
//
// It is based on the sources of JCS (LateralTCPSender, LateralTCPListener,
// LateralElementDescriptor, UDPDiscoveryMessage and the classes they use) and on captures of
// real nodes in testdata/wire.
//
// # Connections
//
// A node dials its peers to send them its changes; only answers to requests come back on the
// same connection. There is no handshake, acknowledgement or goodbye. The first bytes show the
// framing of the generation:
//
//	ac ed 00 05 …   JCS 1.3, 2: a single Java object stream (package javaser). 1.3 resets it
//	                after every 70 messages, 2 never; Lateral does so towards both
//	int32 n, n bytes, …   JCS 3, 4: frames, each a whole stream, wrapped by the serializer
//
// and the package of the first class shows the rest. An answer is a stream of its own, or a
// frame. JCS has no request ids, so queries use up to 64 further connections, one query at a time on each.
//
// # Messages
//
// One object, LateralElementDescriptor, with a command, the sender's
// requesterId, a hash, and a CacheElement: region, key, value, attributes. The
// names of its fields in each generation are in generation.go.
//
//	UPDATE        1   the element is stored as it is
//	REMOVE        2   key; hash, if it is not -1: do nothing if the value held has this Java hashCode.
//	                  A key that ends in ":" stands for all that start with it; a GroupId (1.3) or a
//	                  GroupAttrName without attrName (later) for a group
//	REMOVEALL     3   the region; the key is "ALL" and is ignored
//	DISPOSE       4   never sent
//	GET           5   is answered by the element, or null
//	GET_MATCHING  6   key is a regular expression for whole keys; is answered by a HashMap of key and element. Not in 1.3
//	GET_KEYSET        is answered by a HashSet of keys. From 2 on
//
// JCS 2 to 4 do not answer a miss; their callers wait for a timeout. All generations accept a
// null as the answer to a miss (AppendReply).
//
// # Serializers
//
// What JCS 3 and 4 wrap around each stream, in frames and datagrams:
//
//	StandardSerializer     nothing
//	CompressingSerializer  a zlib stream
//	EncryptingSerializer   12 bytes of vector, 16 of salt, text under AES-256 with the key
//	                       PBKDF2-HMAC-SHA256(PreSharedKey, salt, 1000); ECB, or GCM with 16 bytes of tag
//	JSONSerializer         can't carry these messages in any JCS; refused
//
// # Discovery
//
// One object, UDPDiscoveryMessage: PASSIVE (announces the sender), REQUEST (asks others to
// announce themselves) or REMOVE (the sender leaves; not in 1.3), with host, port, requesterId
// and the regions. Whatever follows the object in a datagram is ignored.
//
// # Keys and values
//
// A String is stored as its text in UTF-8, so that it is the same key, or value, from Go, RESP
// and Java. A byte[] is stored as its bytes (cache.FormByteArray). Keys that are numbers,
// booleans or elements of a group have forms of their own (cache.JavaKey, cache.GroupKey);
// every other key is stored as its canonical stream (package javakey). Values of all other classes remain streams
// (cache.FormJava): Read converts the JDK's numbers, dates, lists, sets and maps to Go values,
// and Make converts back; Text and Parse do the same for texts; Tree prints any value for
// people.
//
// Nested dates and byte[] (base64) in JSON are written back as Strings, and a map with other keys than
// Strings reads as an array of pairs. JSON input is limited to 16 MiB, 131,072 values and depth 64,
// without duplicate keys or set members. A value with a text that would be far larger than its stream
// reads as the stream. A String key that looks like the name of another type is named java:String:…, and
// names over 64 KiB are not visible to Redis clients.
//
// # Faults of JCS that Lateral works around
//
//   - All generations lose messages that arrive before their regions exist, so messages are delayed for 2
//     s after each dial.
//   - JCS 1.3 cannot list keys before 1.3.3.
//   - JCS 2 may refer to any object that it has ever sent. Lateral keeps 64 MiB of them.
//   - JCS 3.2.1 abandons a link if a write blocks for 1 s, so Lateral reads up to 64 MiB ahead.
//   - The listener of JCS 3.2.1 and 4 dies on bytes of another protocol, so unknown addresses are probed
//     with a harmless message of JCS 3.
//
// Java nodes that are found through DnsPeers are ignored. A getMatching whose pattern is unsupported, such as
// [a-z&&[^x]], or that exceeds SocketTimeOut, returns nothing and is logged.
//
// # Versions
//
// JCS has no versions: the last change to arrive wins. In Lateral, the version of an element
// put by a Java node is its creation time there and the node's requesterId, so that all
// Lateral nodes give it the same version. A removal carries no time.
//
// # An example
//
// A JCS 1.3 node (>) requests "exp" in region alpha. The other (<) does not have it.
//
//	> ac ed 00 05                                                    a stream
//	73 72 "\x009org.apache.jcs.auxiliary.lateral.LateralElementDescriptor"   an object of this class
//	49 1c 7c 73 23 8b 77 57                                          its serialVersionUID
//	02 00 04                                                         4 fields
//	49 00 07 "command"                                               an int
//	4a 00 0b "requesterId"                                           a long
//	49 00 0b "valHashCode"                                           an int
//	4c 00 02 "ce"                                                    an object …
//	74 "\x00.Lorg/apache/jcs/engine/behavior/ICacheElement;" 78 70   … of this interface; no superclass
//	00 00 00 05                                                      command: GET
//	00 00 00 00 00 00 00 00                                          requesterId: requests have none
//	ff ff ff ff                                                      valHashCode: none
//	73 72 "\x00\"org.apache.jcs.engine.CacheElement"                 ce: an object of this class
//	ab de 5d 0f 41 01 11 81                                          its serialVersionUID
//	02 00 04                                                         4 fields
//	4c 00 04 "attr"
//	74 "\x003Lorg/apache/jcs/engine/behavior/IElementAttributes;"
//	4c 00 09 "cacheName"
//	74 00 12 "Ljava/lang/String;"
//	4c 00 03 "key"
//	74 00 16 "Ljava/io/Serializable;"
//	4c 00 03 "val"
//	71 00 7e 00 06                                                   the same "Ljava/io/Serializable;"
//	78 70                                                            no superclass
//	70                                                               attr: null
//	74 00 05 "alpha"                                                 cacheName
//	74 00 03 "exp"                                                   key
//	70                                                               val: null
//	< ac ed 00 05 70                                                 null
//
// # Limits
//
// A message has at most MaxFrame bytes, compressed or not, and the limits of package javaser;
// a region's name 1 KiB; a datagram 64 KiB, 4,096 regions and a host of 253 bytes. An invalid
// message that could be read to its end is refused (SkippedError) without closing the
// connection, as most Java nodes would never dial again. So is a frame with a class that the
// filter of JCS refuses; a stream with such a class ends, as later messages could refer to it.
// JCS 2 streams are never reset: a message that refers to an object that had to be dropped
// from memory (javaser.ErrForgotten) is skipped, too.
//
// # Limits of protection
//
// JCS has no authentication. Its EncryptingSerializer prevents others from reading, and with
// GCM from writing, but not from replaying recorded messages. Objects from peers are never
// instantiated.
package jcs
