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

	// The ioctls of the kernel's headers that package unix lacks.
	ext4Shutdown           = 0x8004587d // EXT4_IOC_SHUTDOWN
	ext4ShutdownNoLogFlush = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	fileBlockMap           = 1          // FIBMAP
)

// A Disk is an ext4 file system on a loop device, which only one host sees. It is a thin volume: its image is a sparse
// file in a tmpfs, the pool, and a block takes space there when it is first written.
type Disk struct {
	host             *Host
	dir, pool, image string
}

// MountDisk gives the host a new disk at a directory, which it creates. The test's cleanup unmounts the disk, and the
// kernel then detaches the loop device.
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
		h.Do(func() { // lazily, because the host's processes end later
			unix.Unmount(d.dir, unix.MNT_DETACH)
			unix.Unmount(d.pool, unix.MNT_DETACH)
		})
	})

	// The journal and the inode tables are backed from the start, and only the free blocks are thin. A failed write of
	// metadata would make the whole file system read-only.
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

// do runs f in the namespaces of the host, and ends the test if it fails.
func (d *Disk) do(what string, f func() error) {
	d.host.lab.t.Helper()
	if err := d.host.ns.doErr(f); err != nil {
		d.host.lab.t.Fatalf("%s: %s: %v", d.host.Name, what, err)
	}
}

// Path returns the path by which the test's own process reaches a file of the disk.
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

// checkMounted precedes each operation on the whole file system. Unless the disk is mounted, its directory belongs to a
// file system of the real machine.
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
	Eventually(d.host.lab.t, MaxWait, func() error { // a process that has ended may still be closing its files
		return d.host.ns.doErr(func() error { return unix.Unmount(d.dir, 0) })
	})
	d.mount()
}

// FillPool leaves the pool without free space. Writes still succeed, because ext4 has free blocks, but each sync fails
// that has to store a block for the first time.
func (d *Disk) FillPool() {
	d.host.lab.t.Helper()
	d.do("fill the pool", d.checkMounted)
	// A freeze writes the journal back, so that no metadata is left to fail later.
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

// FailBlocks follows FillPool. It takes the first blocks of a file out of the pool, so that overwriting them fails too.
// Their content remains only in the page cache.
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
			block := int32(index) // FIBMAP replaces the index in the file by that on the device
			_, _, errno := unix.Syscall(unix.SYS_IOCTL, file.Fd(), fileBlockMap, uintptr(unsafe.Pointer(&block)))
			if errno != 0 {
				return errno
			}
			err := unix.Fallocate(int(image.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(block)*diskBlock, diskBlock)
			if err != nil {
				return err
			}
		}
		return d.shrinkPool()
	})
}

// FreePool gives the pool free space again.
func (d *Disk) FreePool() {
	d.host.lab.t.Helper()
	d.do("free the pool", func() error { return d.mountPool(unix.MS_REMOUNT, 2*diskBytes) })
}
