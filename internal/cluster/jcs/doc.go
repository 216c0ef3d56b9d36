// SPDX-License-Identifier: Apache-2.0

// Package jcs implements the wire format of Apache JCS's lateral TCP cache and of its UDP
// discovery, so that Lateral can exchange messages with Java nodes. It supports JCS 1.3, 1.3.3, 2,
// 3 and 4. Each of these versions uses different Java classes, and is called a generation here.
//
// It is based on the sources of JCS (LateralTCPSender, LateralTCPListener,
// LateralElementDescriptor, UDPDiscoveryMessage and the classes they use) and on captures of
// real nodes in testdata/wire.
//
// To read the package, start with:
//
//   - message.go: the Go types of a message and a cache element
//   - generation.go: the Java classes and field names of each generation
//   - stream.go: how messages are read from and written to a connection
//   - read.go and write.go: the conversion between messages and Java objects
//   - value.go: the conversion between Java keys and values and the cache's own
//
// # Connections
//
// A node dials its peers to send them its changes. Only replies to requests come back on the same
// connection. There is no handshake, acknowledgement or closing message. The first bytes show which
// framing the sender uses:
//
//	ac ed 00 05 …   JCS 1.3, 2: a single Java object stream (package javaser). 1.3 resets it
//	                after every 70 messages, 2 never; Lateral does so towards both
//	int32 n, n bytes, …   JCS 3, 4: frames, each a whole stream, wrapped by the serializer
//
// The Java package of the first class then identifies the generation. A reply is a separate stream,
// or a frame. JCS has no request IDs, so Lateral sends queries over up to 64 additional
// connections, one query at a time on each.
//
// # Messages
//
// A message is one LateralElementDescriptor object. It holds a command, the sender's requesterId, a
// hash, and a CacheElement (region, key, value and attributes). generation.go lists the field names
// for each generation.
//
//	UPDATE        1   store the element unchanged
//	REMOVE        2   remove the key. If the hash is not -1, keep a value whose Java hashCode equals it.
//	                  A key that ends in ":" removes all keys with that prefix. A GroupId (1.3), or a
//	                  GroupAttrName without attrName (later), removes a group
//	REMOVEALL     3   clear the region; the key is "ALL" and is ignored
//	DISPOSE       4   never sent
//	GET           5   the reply is the element, or null
//	GET_MATCHING  6   the key is a regular expression that must match whole keys; the reply is a
//	                  HashMap from key to element. Not in 1.3
//	GET_KEYSET        the reply is a HashSet of keys. JCS 2 and later
//
// JCS 2 to 4 do not reply to a miss, so their callers wait for a timeout. All generations accept
// null as the reply to a miss (see AppendReply).
//
// # Serializers
//
// JCS 3 and 4 wrap each stream, in frames and datagrams, with the configured serializer:
//
//	StandardSerializer     no wrapping
//	CompressingSerializer  a zlib stream
//	EncryptingSerializer   a 12-byte IV, a 16-byte salt, and the AES-256 ciphertext under the key
//	                       PBKDF2-HMAC-SHA256(PreSharedKey, salt, 1000); ECB, or GCM with a 16-byte tag
//	JSONSerializer         cannot encode these messages in any JCS version; rejected
//
// # Discovery
//
// One object, UDPDiscoveryMessage: PASSIVE (announces the sender), REQUEST (asks others to
// announce themselves) or REMOVE (the sender leaves; not in 1.3), with host, port, requesterId
// and the regions. Whatever follows the object in a datagram is ignored.
//
// # Keys and values
//
// A String is stored as UTF-8 text, so that Go, Redis and Java clients see the same key or value. A
// byte[] is stored as its bytes (cache.FormByteArray). Keys that are numbers, booleans or group
// members have special encodings (cache.JavaKey, cache.GroupKey). Every other key is stored as its
// canonical stream (package javakey).
//
// Values of all other classes stay serialized (cache.FormJava). Read converts the JDK's numbers,
// dates, lists, sets and maps to Go values, and Make converts them back. Text and Parse convert
// them to and from text. Tree prints any value in a human-readable form.
//
// Collections are shown as JSON. Dates and byte[] (base64) nested in JSON are written back as
// Strings, and a map whose keys cannot be JSON object keys is shown as an array of pairs. JSON
// input is limited to 16 MiB, 131,072 values and depth 64, and must not have duplicate keys or set
// members. If the text of a value would be far larger than its stream, clients get the stream
// instead.
//
// Redis clients see a key that is not a String under a name such as java:Integer:42 (see KeyName).
// A String key that looks like such a name gets the prefix java:String:. Names over 64 KiB are not
// visible to Redis clients.
//
// # Faults of JCS that Lateral works around
//
//   - All generations lose messages that arrive before their regions exist, so Lateral delays
//     messages for two seconds after each dial.
//   - JCS 1.3 cannot list keys before 1.3.3.
//   - A JCS 2 stream may refer back to any object that it has ever sent. Lateral keeps 64 MiB of
//     these objects.
//   - JCS 3.2.1 abandons a link if a write blocks for 1 s, so Lateral reads up to 64 MiB ahead.
//   - The listener of JCS 3.2.1 and 4 dies when it receives another protocol, so Lateral probes
//     unknown addresses with a harmless JCS 3 message.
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
// A JCS 1.3 node (>) requests "exp" in region alpha. Its peer (<) does not have the key.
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
// A message may have at most MaxFrame bytes, both before and after decompression, and must stay
// within the limits of package javaser. A region name may have 1 KiB. A datagram may have 64 KiB,
// 4,096 regions and a host name of 253 bytes.
//
// An invalid message that could be read to its end is skipped (SkippedError). The connection stays
// open, because most Java nodes would never dial again. A frame that contains a class on JCS's deny
// list is skipped too. In an unframed stream such a class closes the connection, because later
// messages could refer back to it. JCS 2 never resets its stream, so a message may refer to an
// object that Lateral had to drop from memory (javaser.ErrForgotten). That message is also skipped.
//
// # Limits of protection
//
// JCS has no authentication. Its EncryptingSerializer prevents eavesdropping and, with GCM, forged
// messages, but not the replay of recorded messages. Lateral never instantiates objects that it
// receives from peers.
package jcs
