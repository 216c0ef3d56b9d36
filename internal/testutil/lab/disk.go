// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	diskBytes = 64 << 20
	diskBlock = 4096

	// These ioctl constants from the kernel headers are missing from package unix.
	ext4Shutdown           = 0x8004587d // EXT4_IOC_SHUTDOWN
	ext4ShutdownNoLogFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	fileBlockMap           = 1          // FIBMAP
)

// A Disk is an ext4 file system on a loop device, mounted in only one host. It simulates a
// thin-provisioned volume: the image is a sparse file in a tmpfs, called the pool, and a block
// takes space in the pool when it is first written.
type Disk struct {
	host             *Host
	dir, pool, image string
}

// MountDisk creates the directory dir and mounts a new disk on it. When the test ends the disk is
// unmounted, and the kernel then detaches the loop device.
func (h *Host) MountDisk(dir string) *Disk {
	t := h.lab.t
	t.Helper()
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		Missing(t, "needs loop devices: "+err.Error())
	}
	h.lab.tool("mkfs.ext4", "e2fsprogs")
	d := &Disk{host: h, dir: dir, pool: dir + ".pool", image: dir + ".pool/image"}
	d.do("mount the pool", func() error {
		return errors.Join(os.Mkdir(d.dir, 0o700), os.Mkdir(d.pool, 0o700), d.mountPool(0, 2*diskBytes))
	})
	t.Cleanup(func() {
		h.Do(func() { // unmount lazily, because the host's processes are killed later
			unix.Unmount(d.dir, unix.MNT_DETACH)
			unix.Unmount(d.pool, unix.MNT_DETACH)
		})
	})

	// Allocate the whole image and then trim it, so that the journal and the inode tables always
	// have space in the pool and only the free blocks are thin. A failed metadata write would make
	// the whole file system read-only.
	h.Run("mkfs.ext4", "-q", "-b", fmt.Sprint(diskBlock), "-E", "lazy_itable_init=0,lazy_journal_init=0", d.image, fmt.Sprint(diskBytes/diskBlock))
	h.Run("fallocate", "--length", fmt.Sprint(diskBytes), d.image)
	d.mount()
	h.Run("fstrim", d.dir)
	return d
}

func (d *Disk) mount() {
	d.host.lab.t.Helper()
	d.host.Run("mount", "-o", "loop", d.image, d.dir)
}

func (d *Disk) mountPool(flags uintptr, bytes uint64) error {
	return unix.Mount("tmpfs", d.pool, "tmpfs", flags, fmt.Sprint("size=", bytes))
}

// do runs f in the host's namespaces, and fails the test if f returns an error.
func (d *Disk) do(what string, f func() error) {
	d.host.lab.t.Helper()
	if err := d.host.ns.doErr(f); err != nil {
		d.host.lab.t.Fatalf("%s: %s: %v", d.host.Name, what, err)
	}
}

// Path returns a path through which the test process can open a file on the disk.
func (d *Disk) Path(name string) string {
	return filepath.Join(fmt.Sprintf("/proc/%d/task/%d/root", os.Getpid(), d.host.ns.tid), d.dir, name)
}

// CutPower stops the file system at once, without writing its dirty pages or its journal. Until Reboot, all access fails.
func (d *Disk) CutPower() {
	d.host.lab.t.Helper()
	d.do("cut the power", d.checkMounted)
	d.do("cut the power", func() error {
		root, err := os.Open(d.dir)
		if err != nil {
			return err
		}
		defer root.Close()
		return unix.IoctlSetPointerInt(int(root.Fd()), ext4Shutdown, ext4ShutdownNoLogFlush)
	})
}

// checkMounted returns an error unless the disk is mounted. Call it before any operation on the
// whole file system, which would otherwise hit the real machine's file system that contains the
// mount point.
func (d *Disk) checkMounted() error {
	var own, parent unix.Stat_t
	if err := errors.Join(unix.Stat(d.dir, &own), unix.Stat(filepath.Dir(d.dir), &parent)); err != nil {
		return err
	}
	if own.Dev == parent.Dev {
		return fmt.Errorf("%s is not mounted", d.dir)
	}
	return nil
}

// Reboot unmounts the disk and mounts it again, which empties its page cache. Unless the power was cut, that is a clean
// shutdown. No file of the disk may be open.
func (d *Disk) Reboot() {
	d.host.lab.t.Helper()
	Eventually(d.host.lab.t, MaxWait, func() error { // a process that has exited may still be closing its files
		return d.host.ns.doErr(func() error { return unix.Unmount(d.dir, 0) })
	})
	d.mount()
}

// FillPool removes all free space from the pool. Writes still succeed, because ext4 has free
// blocks, but a sync fails if it must store a block for the first time.
func (d *Disk) FillPool() {
	d.host.lab.t.Helper()
	d.do("fill the pool", d.checkMounted)
	// Freezing the file system flushes the journal, so that no pending metadata write can fail
	// later.
	d.host.Run("fsfreeze", "--freeze", d.dir)
	defer d.host.Run("fsfreeze", "--unfreeze", d.dir)
	d.do("fill the pool", d.shrinkPool)
}

func (d *Disk) shrinkPool() error {
	var pool unix.Statfs_t
	if err := unix.Statfs(d.pool, &pool); err != nil {
		return err
	}
	return d.mountPool(unix.MS_REMOUNT, (pool.Blocks-pool.Bfree)*uint64(pool.Bsize))
}

// FailBlocks removes the first count blocks of a file from the pool, so that overwriting them also
// fails. Their content remains only in the page cache. Call it after FillPool.
func (d *Disk) FailBlocks(name string, count int) {
	d.host.lab.t.Helper()
	d.do("discard blocks of "+name, func() error {
		file, err := os.Open(filepath.Join(d.dir, name))
		if err != nil {
			return err
		}
		defer file.Close()
		image, err := os.OpenFile(d.image, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer image.Close()
		for index := range count {
			// FIBMAP replaces the block's index in the file with its number on the device
			block := int32(index)
			_, _, errno := unix.Syscall(unix.SYS_IOCTL, file.Fd(), fileBlockMap, uintptr(unsafe.Pointer(&block)))
			if errno != 0 {
				return errno
			}
			err := unix.Fallocate(int(image.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(block)*diskBlock, diskBlock)
			if err != nil {
				return err
			}
		}
		// Punching the holes freed space in the pool, so fill the pool again.
		return d.shrinkPool()
	})
}

// FreePool undoes FillPool.
func (d *Disk) FreePool() {
	d.host.lab.t.Helper()
	d.do("free the pool", func() error { return d.mountPool(unix.MS_REMOUNT, 2*diskBytes) })
}
