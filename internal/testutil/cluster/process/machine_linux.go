// SPDX-License-Identifier: Apache-2.0

package process

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lateral/internal/testutil/lab"
	"lateral/web"
)

// A Machine is a host whose process 1 is systemd. Its disk is a layer in memory above the files of the real machine,
// and outlasts a power failure. The commands of its Host run within it, where Program is looked up in PATH. The
// service belongs to systemd, so use systemctl in place of Launch, Stop and Kill.
type Machine struct {
	*Host
	group   string // of version 2, with a group for each boot below it
	boots   int
	journal strings.Builder // of the earlier boots
}

// diskSize is that of a Machine, for tmpfs. Only what is used takes memory.
const diskSize = "size=4g"

// bootScript gives the machine the name and the peers of its host, and starts the services that are enabled. The
// first boot empties the database of dpkg, which would read the file lists of all the real machine's packages.
const bootScript = `set -eu
[ "$(cat /etc/hostname)" = %[1]s ] || truncate -s 0 /var/lib/dpkg/status /var/lib/dpkg/triggers/File
hostname %[1]s
echo %[1]s >/etc/hostname
cat /run/hosts >/etc/hosts
systemctl start --no-block multi-user.target
touch /run/booted
exec sleep infinity
`

// NewMachine boots a host on which nothing is installed.
func NewMachine(h *Host) *Machine {
	h.T.Helper()
	for _, file := range []string{"/lib/systemd/systemd", "/usr/bin/dbus-daemon", "/usr/bin/dpkg"} {
		if _, err := os.Stat(file); err != nil {
			lab.Missing(h.T, "needs "+file+", which .ci/run full install provides")
		}
	}
	m := &Machine{Host: h, group: lab.Cgroup(h.T).Name()}
	h.Write("boot", fmt.Sprintf(bootScript, h.Name))
	h.check(os.Mkdir(h.Path("layer"), 0o755))
	m.mountDisk(0, diskSize)
	m.PowerOn()
	return m
}

func (m *Machine) mountDisk(flags uintptr, size string) {
	m.T.Helper()
	var err error
	m.Do(func() { err = unix.Mount("tmpfs", m.Path("layer"), "tmpfs", flags, size) })
	m.check(err)
}

func (m *Machine) bootGroup() string { return filepath.Join(m.group, fmt.Sprint("boot", m.boots)) }

// PowerOn plugs the cable in and boots. It does not wait for the service.
func (m *Machine) PowerOn() {
	m.T.Helper()
	m.CableIn()
	m.boots++
	m.check(os.Mkdir(m.bootGroup(), 0o755))
	group, err := os.Open(m.bootGroup())
	m.check(err)
	defer group.Close()
	cmd := exec.Command("unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child", "--propagation", "private",
		"sh", filepath.Join(lab.Root(m.T), "packaging/testdata/boot.sh"), m.Dir, m.Path("boot"), "/etc/hosts")
	cmd.Env = append(os.Environ(), "SCRIPT_LIMIT=infinity")
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd())}
	m.Proc, err = m.StartCmd(cmd)
	m.check(err)
	lab.Eventually(m.T, lab.MaxWait, func() error {
		m.systemdPID = firstPID(fmt.Sprintf("/proc/%d/task/%[1]d/children", m.Proc.PID))
		_, err := os.Stat(m.File("/run/booted"))
		return err
	})
	m.HTTP = web.NewClient(m.service, m.File("/run/lateral/lateral.sock"))
	m.T.Cleanup(m.HTTP.Close)
}

// PowerOff ends all processes so that no peer learns of it. The cable stays out until PowerOn.
func (m *Machine) PowerOff() {
	m.T.Helper()
	m.journal.WriteString(m.bootJournal())
	m.CableOut()
	m.check(os.WriteFile(m.bootGroup()+"/cgroup.kill", []byte("1"), 0))
	m.AwaitExit()
	m.systemdPID = 0
}

// EraseDisk makes a machine that is off a new one with the old name and address.
func (m *Machine) EraseDisk() {
	m.T.Helper()
	var err error
	m.Do(func() { err = unix.Unmount(m.Path("layer"), unix.MNT_DETACH) })
	m.check(err)
	m.mountDisk(0, diskSize)
}

// FillDisk shrinks the disk to what it holds, until FreeDisk.
func (m *Machine) FillDisk() {
	m.T.Helper()
	lab.Eventually(m.T, lab.MaxWait, func() (err error) { // tmpfs refuses if a file has grown meanwhile
		m.Do(func() {
			var disk unix.Statfs_t
			err = unix.Statfs(m.Path("layer"), &disk)
			if err == nil {
				err = unix.Mount("tmpfs", m.Path("layer"), "tmpfs", unix.MS_REMOUNT, fmt.Sprint("nr_blocks=", disk.Blocks-disk.Bfree))
			}
		})
		return err
	})
}

// FreeDisk gives the disk its size back.
func (m *Machine) FreeDisk() { m.mountDisk(unix.MS_REMOUNT, diskSize) }

// File returns the path by which the test reaches a file of the machine during this boot.
func (m *Machine) File(path string) string { return fmt.Sprintf("/proc/%d/root%s", m.systemdPID, path) }

// Put copies a file of the real machine into this one. A program that runs from the target keeps its old file.
func (m *Machine) Put(source, target string) {
	m.T.Helper()
	content, err := os.ReadFile(source)
	m.check(err)
	m.check(os.WriteFile(m.File(target+".new"), content, 0o755))
	m.check(os.Rename(m.File(target+".new"), m.File(target)))
}

// Install installs a .deb, or upgrades to it.
func (m *Machine) Install(deb string) {
	m.T.Helper()
	m.Put(deb, "/run/lateral.deb")
	m.Type("dpkg -i /run/lateral.deb && rm /run/lateral.deb")
}

// ServicePID returns the process of lateral.service as the real machine numbers it, or 0 if there is none.
func (m *Machine) ServicePID() int {
	return firstPID(m.bootGroup() + "/system.slice/lateral.service/cgroup.procs")
}

// Journal returns what the service and systemd have logged about it, in all boots.
func (m *Machine) Journal() string { return m.journal.String() + m.bootJournal() }

func (m *Machine) bootJournal() string {
	if m.systemdPID == 0 {
		return ""
	}
	text, _ := m.try(m.command("journalctl", "--unit", "lateral", "--no-pager", "--no-hostname", "--utc", "--output", "short-precise"))
	return text
}

var fullPressure = regexp.MustCompile(`full .*total=(\d+)`)

// Starved returns for how long, in all, the machine has had work and no processor. It is 0 on a kernel that does not
// measure pressure. Any goroutine may call it.
func (m *Machine) Starved() time.Duration {
	text, _ := os.ReadFile(m.group + "/cpu.pressure")
	match := fullPressure.FindSubmatch(text)
	if match == nil {
		return 0
	}
	microseconds, _ := strconv.ParseInt(string(match[1]), 10, 64) // digits only
	return time.Duration(microseconds) * time.Microsecond
}

// firstPID returns the first number of a list of processes, or 0.
func firstPID(file string) int {
	list, _ := os.ReadFile(file) // it ends with its process or group
	pids := bytes.Fields(list)
	if len(pids) == 0 {
		return 0
	}
	pid, _ := strconv.Atoi(string(pids[0]))
	return pid
}

// commandInMachine returns a command that runs as root beside a systemd, for at most five minutes.
func commandInMachine(systemd int, name string, args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", append([]string{"--target", strconv.Itoa(systemd), "--all", "--root", "--wd", "--", "timeout", "5m", name}, args...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LC_ALL=C"}
	return cmd
}
