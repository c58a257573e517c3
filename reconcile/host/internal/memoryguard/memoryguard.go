// Package memoryguard kills a build or an application shortly before the kernel would, as earlyoom does.
//
// The kernel's OOM killer acts only when nothing can be evicted. Before that, it evicts and rereads the code of every program,
// which stalls the whole machine for minutes. The guard ranks processes much as the kernel does, and kills only those of its own node.
package memoryguard

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
)

const (
	// minVictim is the size below which killing a process does not help.
	minVictim = 8 * units.MiB
	// thrashingRate is the rereading of evicted pages, in bytes per second, that confirms a shortage.
	thrashingRate = 32 * units.MiB
	// fastestGrowth, in bytes per second, determines how often memory is checked.
	fastestGrowth            = 4 * units.GiB
	minInterval, maxInterval = 100 * time.Millisecond, 2 * time.Second
	exitTimeout              = 10 * time.Second
)

// Guard protects one machine.
type Guard struct {
	// Capacity returns the machine's memory, and the directory of the cgroup that limits it, if any.
	Capacity func() (bytes int64, cgroup string)
	// Owners returns the owner of each process that may be killed, by PID.
	Owners func(context.Context, []usage.Process) map[int]Owner
	// Killed is called for each victim, with the module that was the largest.
	Killed func(module string, largest pressure.Consumer)
}

// Owner is the module of a process.
type Owner struct {
	Module string
	// Expendable marks a build step, or a new container that serves nothing yet.
	Expendable bool
}

// Fits reports whether the machine can give out more memory without a kill. A small amount always fits.
func Fits(memory usage.Headroom, bytes int64) bool {
	return memory.Total == 0 || bytes < margin(memory.Total)/2 || memory.Available-bytes >= margin(memory.Total)
}

// margin is the page cache that the servers need for their code.
func margin(total int64) int64 { return min(256*units.MiB, total/10) }

func isShort(before, now usage.Headroom, elapsed time.Duration) bool {
	thrashing := float64(now.Refaulted-before.Refaulted) > thrashingRate*elapsed.Seconds()
	return now.Available < margin(now.Total)/2 || (now.Available < margin(now.Total) && thrashing)
}

// Run protects the machine until ctx is done.
func (g Guard) Run(ctx context.Context) {
	root := os.DirFS("/")
	total, cgroup := g.Capacity()
	before, locked := usage.ReadHeadroom(root, total, cgroup), false
	for interval, last := minInterval, time.Now(); backoff.Sleep(ctx, interval); {
		now := usage.ReadHeadroom(root, total, cgroup)
		if now.Available < 4*margin(now.Total) && !locked {
			locked = true
			lockProgram()
		}
		interval = min(maxInterval, max(minInterval, time.Duration(float64(now.Available)/fastestGrowth*float64(time.Second))))
		if isShort(before, now, time.Since(last)) {
			total, cgroup = g.Capacity() // the limit may have been raised
			if total == now.Total && !g.kill(ctx, now, cgroup) {
				interval = maxInterval
			}
			now = usage.ReadHeadroom(root, total, cgroup)
		}
		before, last = now, time.Now()
	}
}

// kill reports whether it has found a victim. It returns when their memory is free.
func (g Guard) kill(ctx context.Context, memory usage.Headroom, cgroup string) bool {
	root := os.DirFS("/")
	processes := usage.LargeProcesses(root, minVictim, cgroup)
	owners := g.Owners(ctx, processes)
	victims, largest := chooseVictims(processes, owners, memory)
	victims = slices.DeleteFunc(victims, func(pid int) bool { return syscall.Kill(pid, syscall.SIGKILL) != nil })
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	for _, pid := range victims {
		g.Killed(owners[pid].Module, largest)
		for ctx.Err() == nil && !usage.HasExited(root, pid) {
			backoff.Sleep(ctx, minInterval/10)
		}
	}
	return len(victims) > 0
}

// chooseVictims returns enough processes to restore the margin. It leaves the choice to the kernel if that would kill another's
// process, or if builds and applications use too little memory to be the cause.
func chooseVictims(processes []usage.Process, owners map[int]Owner, memory usage.Headroom) (pids []int, largest pressure.Consumer) {
	sizes, byModule, owned := map[Owner]int64{}, map[string]int64{}, int64(0)
	for _, p := range processes {
		owner := owners[p.PID]
		if owner.Module == "" {
			continue
		}
		owned += p.Bytes
		sizes[owner] += p.Bytes
		byModule[owner.Module] += p.Bytes
		if byModule[owner.Module] > largest.Bytes {
			largest = pressure.Consumer{Module: owner.Module, Bytes: byModule[owner.Module]}
		}
	}
	if owned < memory.Total/4 {
		return nil, largest
	}
	// A module's processes count together, so that many small workers are killed before one larger process of a neighbour.
	// Expendable ones come before all others, unless they are too small to help.
	score := func(p usage.Process) int64 {
		owner := owners[p.PID]
		points := max(p.Bytes, sizes[owner]) + p.Adjust*(memory.Total/1000)
		if owner.Expendable && sizes[owner] >= margin(memory.Total)/2 {
			points += 2 * memory.Total
		}
		return points
	}
	slices.SortFunc(processes, func(a, b usage.Process) int {
		return cmp.Or(cmp.Compare(score(b), score(a)), cmp.Compare(b.Bytes, a.Bytes))
	})
	missing := margin(memory.Total)*3/2 - memory.Available
	for _, p := range processes {
		if missing <= 0 || owners[p.PID].Module == "" || owners[p.PID] != owners[processes[0].PID] {
			break
		}
		pids, missing = append(pids, p.PID), missing-p.Bytes
	}
	return pids, largest
}

// lockProgram keeps this program's code in memory, so that the guard does not stall with the others. A failure only makes it slower.
func lockProgram() {
	program, err := os.Executable()
	if err != nil {
		return
	}
	mappings, _ := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(mappings)) {
		var start, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err == nil && strings.Contains(line, program) {
			_, _, _ = syscall.Syscall(syscall.SYS_MLOCK, start, end-start, 0)
		}
	}
}
