// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"strings"
)

// This file has the workload of functions. One client on each host keeps replacing its own library
// with a new version, and calls the libraries of all hosts.

// A libraryLoad is an acknowledged FUNCTION LOAD.
type libraryLoad struct {
	name    string
	version int
}

const loadRequest = `FUNCTION LOAD REPLACE "#!lua name=%[1]s\nlocal function version() return %[2]d end ` +
	`redis.register_function{function_name='%[1]s_version', callback=version, flags={'no-writes'}} ` +
	`redis.register_function('%[1]s_count', function(keys) return {redis.call('INCR', keys[1]), version()} end)"`

func (a *application) useFunctions() {
	loads := a.c.latestLoads()
	if len(loads) == 0 || a.IntN(4) == 0 {
		a.loadLibrary()
		return
	}
	switch load := loads[a.IntN(len(loads))]; a.IntN(3) {
	case 0:
		a.callFunction(load, &call{object: "count", kind: increment}, "FCALL %s_count 1 count")
	case 1:
		a.callFunction(load, &call{object: "library", kind: read}, "FCALL %s_version 0")
	default:
		a.callFunction(load, &call{object: "library", kind: read}, "FCALL_RO %s_version 0")
	}
}

// loadLibrary records its request as a note, because a load waits for the disks of all hosts and
// for the lock of the shared settings. The time limits of writes therefore do not apply.
func (a *application) loadLibrary() {
	a.serial++
	c, load := a.c, libraryLoad{fmt.Sprint("of", a.life.host, "_", a.life.number), a.serial}
	o := a.send(&call{object: "library", kind: note}, fmt.Sprintf(loadRequest, load.name, load.version))
	if !o.answered() {
		return
	}
	c.count("library loaded")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ordered.libraries = append(slices.DeleteFunc(c.ordered.libraries, func(old libraryLoad) bool { return old.name == load.name }), load)
}

func (c *cluster) latestLoads() []libraryLoad {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.ordered.libraries)
}

// callFunction checks that a call runs the code of an acknowledged load, or later code. A reply of
// "Function not found" is reported by poorService.
func (a *application) callFunction(load libraryLoad, o *call, request string) {
	a.send(o, fmt.Sprintf(request, load.name))
	if version := countOf(o.reply[strings.LastIndex(o.reply, " ")+1:]); o.answered() && version < load.version {
		a.c.reportViolation("functions: version %d was acknowledged before %s", load.version, o)
	}
}
