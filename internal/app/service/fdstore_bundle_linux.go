// SPDX-License-Identifier: Apache-2.0

package service

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// descriptorsPerMessage is the kernel's limit of descriptors in one message (SCM_MAX_FD).
const descriptorsPerMessage = 253

// newMemoryFile returns an empty anonymous file that exists only in memory.
func newMemoryFile(name string) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// bundleDescriptors returns a socket that holds duplicates of the given descriptors. It briefly listens on
// path, which must be in a private directory so that no other user can connect first.
func bundleDescriptors(path string, files []*os.File) (*net.UnixListener, error) {
	addr := &net.UnixAddr{Name: path, Net: "unix"}
	os.Remove(path) // left over if an earlier process was killed in this function
	bundle, err := net.ListenUnix("unix", addr)
	if err != nil {
		return nil, err
	}
	// Connect without accepting, so that the descriptors sent stay queued in the listener's
	// backlog.
	conn, err := net.DialUnix("unix", nil, addr)
	bundle.SetUnlinkOnClose(false)
	os.Remove(path)
	if err == nil {
		err = sendDescriptors(conn, files)
		conn.Close()
	}
	if err != nil {
		bundle.Close()
		return nil, err
	}
	return bundle, nil
}

// sendDescriptors sends the descriptors over conn. Nothing reads them yet, so they must fit into the
// socket's buffer. The default buffer holds about 270 messages, or 68,000 descriptors.
func sendDescriptors(conn *net.UnixConn, files []*os.File) error {
	for part := range slices.Chunk(files, descriptorsPerMessage) {
		var attached []syscall.Conn
		for _, f := range part {
			attached = append(attached, f)
		}
		if err := sendToFDStore(conn, "\n", attached); err != nil {
			return err
		}
	}
	return nil
}

// unbundleDescriptors takes the descriptors out of a bundle, in their original order. It returns none if the
// bundle has already been emptied.
func unbundleDescriptors(bundle *os.File) (files []*os.File, err error) {
	conn, err := acceptBundled(bundle)
	if conn == nil {
		return nil, err
	}
	defer conn.Close()
	conn.SetReadDeadline(time.Now().Add(maxFDStoreWait))
	for err == nil {
		var part []*os.File
		part, err = receiveDescriptors(conn)
		files = append(files, part...)
	}
	if errors.Is(err, io.EOF) {
		return files, nil
	}
	for _, f := range files {
		f.Close()
	}
	return nil, err
}

// acceptBundled accepts a pending connection without blocking. It returns nil if there is none.
func acceptBundled(listener *os.File) (*net.UnixConn, error) {
	listening := int(listener.Fd())
	if err := unix.SetNonblock(listening, true); err != nil {
		return nil, err
	}
	fd, _, err := unix.Accept4(listening, unix.SOCK_CLOEXEC)
	if err == unix.EAGAIN {
		return nil, nil
	}
	if err != nil {
		return nil, os.NewSyscallError("accept4", err)
	}
	file := os.NewFile(uintptr(fd), "bundle")
	defer file.Close()
	conn, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	local, ok := conn.(*net.UnixConn)
	if !ok {
		conn.Close()
		return nil, errors.New("it is not a unix socket")
	}
	return local, nil
}

func receiveDescriptors(conn *net.UnixConn) (files []*os.File, err error) {
	const descriptorSize = 4
	control := make([]byte, unix.CmsgSpace(descriptorsPerMessage*descriptorSize))
	_, size, flags, _, err := conn.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, err
	}
	messages, err := unix.ParseSocketControlMessage(control[:size])
	for i := range messages {
		fds, _ := unix.ParseUnixRights(&messages[i]) // messages of other types carry no descriptors
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "bundled"))
		}
	}
	if flags&unix.MSG_CTRUNC != 0 {
		return files, errors.New("the process may not open that many files")
	}
	return files, err
}
