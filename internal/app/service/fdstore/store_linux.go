// SPDX-License-Identifier: Apache-2.0

package fdstore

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

// maxWait is how long systemd may take to handle a message.
const maxWait = 5 * time.Second

// Available reports whether the unit has a descriptor store. systemd sets $FDSTORE from version 254
// on, and the packaged units set it for older versions.
func Available() bool {
	room, _ := strconv.Atoi(os.Getenv("FDSTORE")) // 0 if it is not set
	return room > 0 && os.Getenv("NOTIFY_SOCKET") != ""
}

// Add stores a duplicate of a descriptor. The name may have up to 255 ASCII characters, and no
// colon.
func Add(name string, socket syscall.Conn) error { return notify("FDSTORE=1\nFDNAME="+name, socket) }

// Remove removes the descriptors with the given names from the store, and waits until systemd has
// closed them.
func Remove(names ...string) error {
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		if err := notify("FDSTOREREMOVE=1\nFDNAME=" + name); err != nil {
			return err
		}
	}
	return Sync()
}

// Sync waits until systemd has handled all messages sent so far. Call it before exiting, because
// systemd drops the messages of a process that has exited.
func Sync() error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	err = notify("BARRIER=1", w)
	w.Close()
	if err != nil {
		return err
	}
	r.SetReadDeadline(time.Now().Add(maxWait))
	if _, err := io.Copy(io.Discard, r); err != nil {
		return fmt.Errorf("systemd has not answered: %w", err)
	}
	return nil
}

func notify(state string, attached ...syscall.Conn) error {
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: os.Getenv("NOTIFY_SOCKET"), Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	return send(conn, state, attached)
}

// send writes a message with attached descriptors, which must stay open until it returns.
func send(conn *net.UnixConn, text string, attached []syscall.Conn) error {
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
	conn.SetWriteDeadline(time.Now().Add(maxWait))
	var failure error
	err = raw.Write(func(fd uintptr) (done bool) {
		failure = unix.Sendmsg(int(fd), []byte(text), rights, nil, unix.MSG_NOSIGNAL)
		return failure != unix.EAGAIN
	})
	return errors.Join(err, os.NewSyscallError("sendmsg", failure))
}
