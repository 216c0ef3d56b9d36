// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file keeps file descriptors in systemd's descriptor store. systemd passes them to the
// unit's next process after a restart or a crash, and closes them when the unit is stopped. See
// sd_notify(3), and FileDescriptorStoreMax= in systemd.service(5).
//
// Client connections are stored together as one bundle. A bundle is a listening Unix socket whose
// path has been removed. One unaccepted connection waits in its backlog, and carries the
// descriptors as unread SCM_RIGHTS messages. This has two advantages over storing each descriptor
// separately:
//
//   - systemd compares each new descriptor with all stored ones, which takes quadratic time.
//   - Reading a bundle empties it. If the process crashes afterwards, the connections are closed,
//     so no later process can run their requests a second time.
//
// The store is available only on Linux.

// maxFDStoreWait is how long systemd may take to handle a message.
const maxFDStoreWait = 5 * time.Second

// hasFDStore reports whether the unit has a descriptor store. systemd sets $FDSTORE from version 254
// on, and the packaged units set it for older versions.
func hasFDStore() bool {
	room, _ := strconv.Atoi(os.Getenv("FDSTORE")) // 0 if it is not set
	return room > 0 && os.Getenv("NOTIFY_SOCKET") != ""
}

// addToFDStore stores a duplicate of a descriptor. The name may have up to 255 ASCII characters, and no
// colon.
func addToFDStore(name string, socket syscall.Conn) error {
	return notifyFDStore("FDSTORE=1\nFDNAME="+name, socket)
}

// removeFromFDStore removes the descriptors with the given names from the store, and waits until systemd has
// closed them.
func removeFromFDStore(names ...string) error {
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		if err := notifyFDStore("FDSTOREREMOVE=1\nFDNAME=" + name); err != nil {
			return err
		}
	}
	return syncFDStore()
}

// syncFDStore waits until systemd has handled all messages sent so far. Call it before exiting, because
// systemd drops the messages of a process that has exited.
func syncFDStore() error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	err = notifyFDStore("BARRIER=1", w)
	w.Close()
	if err != nil {
		return err
	}
	r.SetReadDeadline(time.Now().Add(maxFDStoreWait))
	if _, err := io.Copy(io.Discard, r); err != nil {
		return fmt.Errorf("systemd has not answered: %w", err)
	}
	return nil
}

func notifyFDStore(state string, attached ...syscall.Conn) error {
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: os.Getenv("NOTIFY_SOCKET"), Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	return sendToFDStore(conn, state, attached)
}

// sendToFDStore writes a message with attached descriptors, which must stay open until it returns.
func sendToFDStore(conn *net.UnixConn, text string, attached []syscall.Conn) error {
	var fds []int
	for _, file := range attached {
		raw, err := file.SyscallConn() // os.File.Fd could make the socket blocking
		if err == nil {
			err = raw.Control(func(fd uintptr) { fds = append(fds, int(fd)) })
		}
		if err != nil {
			return err
		}
	}
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	raw, err := conn.SyscallConn() // WriteMsgUnix refuses a connected datagram socket
	if err != nil {
		return err
	}
	conn.SetWriteDeadline(time.Now().Add(maxFDStoreWait))
	var failure error
	err = raw.Write(func(fd uintptr) (done bool) {
		failure = unix.Sendmsg(int(fd), []byte(text), rights, nil, unix.MSG_NOSIGNAL)
		return failure != unix.EAGAIN
	})
	return errors.Join(err, os.NewSyscallError("sendmsg", failure))
}
