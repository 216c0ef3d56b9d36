// SPDX-License-Identifier: Apache-2.0

// Package beacon sends and receives UDP multicast datagrams on selected network interfaces. Nodes
// use it to discover each other. It does not interpret the datagrams.
//
// # Sending
//
// Send writes to one multicast group, once on each selected interface. It uses a socket bound to
// that interface's own address, so that a receiver can dial the packet's source. Loopback addresses
// are used only on loopback interfaces, and other addresses only on other interfaces. The TTL (hop
// limit) is 1 by default. Packets to 224.0.0.x and ff02:: never leave the network segment, whatever
// the TTL. Packets are looped back, so that services on the same host receive each other's packets.
//
// # Receiving
//
// There is one receiving socket. It shares its port with all other services on the host that set
// SO_REUSEADDR, as JCS does, and each of them gets its own copy of a packet. By default, Linux
// delivers to a socket the packets of every group that any process on the host has joined. To
// exclude other groups, the socket sets IP_MULTICAST_ALL=0, and Read checks each packet's
// destination in its control message. Packets that arrive on an interface that was not selected are
// dropped.
//
// # Interfaces
//
// Config.Interfaces lists the interfaces, where "*" means all that are up and support multicast. If
// the list is empty, the interface of the kernel's route to the group is used. If there is no route
// either, only loopback is used, so that the services on one host still find each other. The log
// then reports the missing route and how to add it.
//
// Run checks for changes once a second, and immediately after Refresh. An interface may appear
// later, go down and up, lose its address, or be deleted and created again under the same name.
//
// Linux does not support IPv6 multicast on loopback, so an IPv6 group needs another interface.
//
// # Limits of protection
//
// Any host on the segment can send to the group, with any source address. The reader must validate
// the contents of the packets.
package beacon
