package host

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/memoryguard"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/schema"
)

const (
	memoryPollInterval = 3 * time.Second
	// killReportTime is how long the host reports a kill.
	killReportTime = 24 * time.Hour
	// buildCgroup is part of the cgroup's path of each build step.
	buildCgroup = "/mesh-buildkit-"
)

// isServer distinguishes the modules that others depend on from applications.
func isServer(module string) bool {
	return ownmodules.Has(module) || ownmodules.DataServer.Includes(module)
}

func holdsServerData(d *schema.Declaration) bool {
	return d != nil && slices.ContainsFunc(d.Resources, func(r schema.Resource) bool { return ownmodules.DataServer.Includes(schema.ModuleOf(r.ID)) })
}

func oomScore(module string) int {
	if isServer(module) {
		return 0
	}
	return pressure.ApplicationOOMScore
}

func (pr *protection) newMemoryGuard() memoryguard.Guard {
	return memoryguard.Guard{
		Capacity: func() (int64, string) {
			capacity := readCapacity("", pr.layout.State)
			return capacity.Memory, capacity.limitedBy.MemoryCgroup
		},
		Owners: pr.findProcessOwners,
		Killed: func(module string, largest pressure.Consumer) {
			pr.recordKill(pressure.Kill{Module: module, Largest: largest})
		},
	}
}

// findProcessOwners returns the owners of those processes that are build steps, or belong to the node's applications.
func (pr *protection) findProcessOwners(ctx context.Context, processes []usage.Process) map[int]memoryguard.Owner {
	owners := map[int]memoryguard.Owner{}
	addCgroup := func(name, module string) {
		_, isCandidate := pr.overlaps.candidates.Load(name)
		for _, p := range processes {
			if strings.Contains(p.Cgroups, name) {
				owners[p.PID] = memoryguard.Owner{Module: module, Expendable: isCandidate || name == buildCgroup}
			}
		}
	}
	for id, w := range pr.currentWorkloads() {
		switch module := schema.ModuleOf(id); {
		case id == "builder/buildkit":
			addCgroup(buildCgroup, module)
		case isServer(module):
		case w.Container != "":
			addCgroup(w.Container, module)
		case w.PID > 1:
			for _, pid := range usage.ProcessTree(os.DirFS("/"), w.PID) {
				owners[pid] = memoryguard.Owner{Module: module}
			}
		}
	}
	// Only the engine knows jobs and new containers. It may have stalled already.
	isUnknown := func(p usage.Process) bool {
		return p.Adjust == pressure.ApplicationOOMScore && owners[p.PID].Module == ""
	}
	if pr.engine != nil && slices.ContainsFunc(processes, isUnknown) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		containers, _ := pr.engine.List(ctx, pr.ownerLabels())
		for _, c := range containers {
			if module := c.Labels[engine.LabelModule]; !isServer(module) {
				addCgroup(c.ID, module)
			}
		}
	}
	return owners
}

// currentWorkloads does not wait for nodeState.mu, whose holder may be writing to a stalled disk.
func (pr *protection) currentWorkloads() map[string]usage.Workload {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	return pr.workloads
}

func (pr *protection) recordKill(kill pressure.Kill) {
	kill.Time = clock.Now().UTC()
	pr.addKill(kill)
	pr.log.Warn("a process was killed for lack of memory", "module", kill.Module)
	trySignal(pr.reportDue)
}

// memorySample is a workload's memory at one poll.
type memorySample struct {
	usage.Workload
	usage.Memory
}

// watchMemory maintains the kill order, and records the modules that lose a process for lack of memory, until ctx is done. It reads the
// kernel's counters, because with cgroup v1 engines miss a machine-wide shortage, and blame every container for that of a parent cgroup.
func (pr *protection) watchMemory(ctx context.Context) {
	root := os.DirFS("/")
	var previous map[string]memorySample
	for kills := usage.OOMKills(root); backoff.Sleep(ctx, memoryPollInterval); {
		pr.node.mu.Lock()
		workloads := pr.node.modules.allWorkloads()
		pr.node.mu.Unlock()
		pr.mu.Lock()
		pr.workloads = workloads
		pr.mu.Unlock()
		current := map[string]memorySample{}
		for id, w := range workloads {
			current[id] = memorySample{w, usage.ReadMemory(root, w)}
			if w != previous[id].Workload {
				raiseOOMScore(w, oomScore(schema.ModuleOf(id)))
			}
		}
		if now := usage.OOMKills(root); now != kills {
			kills = now
			backoff.Sleep(ctx, time.Second) // for the engine to notice an exit
			pr.recordKills(ctx, previous, current)
		}
		previous = current
	}
}

// raiseOOMScore covers services, and the containers that an older host created.
func raiseOOMScore(w usage.Workload, score int) {
	file := func(pid int) string { return fmt.Sprintf("/proc/%d/oom_score_adj", pid) }
	isLower := func(pid int) bool {
		text, _ := os.ReadFile(file(pid))
		current, err := strconv.Atoi(strings.TrimSpace(string(text)))
		return err == nil && current < score
	}
	if score == 0 || !isLower(w.PID) {
		return
	}
	pids := usage.ProcessTree(os.DirFS("/"), w.PID)
	if w.Container != "" {
		pids = usage.ContainerProcesses(os.DirFS("/"), w.Container)
	}
	for _, pid := range pids {
		if isLower(pid) {
			_ = os.WriteFile(file(pid), []byte(strconv.Itoa(score)), 0) // it may have exited
		}
	}
}

func (pr *protection) recordKills(ctx context.Context, previous, current map[string]memorySample) {
	record := func(id string, w usage.Workload, largest pressure.Consumer) {
		pr.recordKill(pressure.Kill{Module: schema.ModuleOf(id), Limit: w.Limits.Memory, Largest: largest})
	}
	largest := largestApplication(previous, current)
	if largest.Bytes < readCapacity("", pr.layout.State).Memory/4 { // the cause grew and died between two polls
		largest = pressure.Consumer{}
	}
	for id, before := range previous {
		if pr.wasKilled(ctx, before.Workload) {
			record(id, before.Workload, largest)
		}
	}
	for id, now := range current {
		before := previous[id]
		if before.Workload != now.Workload {
			before.Kills = 0
		}
		if usage.ReadMemory(os.DirFS("/"), now.Workload).Kills > before.Kills {
			record(id, now.Workload, largest)
		}
	}
}

// wasKilled reports whether SIGKILL has ended a container's main process. Its cgroup and counters are gone then.
func (pr *protection) wasKilled(ctx context.Context, w usage.Workload) bool {
	if w.Container == "" {
		return false
	}
	c, err := pr.engine.Inspect(ctx, w.Container)
	if err != nil {
		return false
	}
	const exitKilled = 137
	unplanned := c.Restarts > 0 && !c.Previous // the engine does not count a restart that was requested
	return unplanned && c.PID != w.PID && c.LastExit != nil && c.LastExit.Code == exitKilled
}

func largestApplication(polls ...map[string]memorySample) (largest pressure.Consumer) {
	for _, samples := range polls {
		sums := map[string]int64{}
		for id, sample := range samples {
			module := schema.ModuleOf(id)
			if sums[module] += sample.Bytes; sums[module] > largest.Bytes && !isServer(module) {
				largest = pressure.Consumer{Module: module, Bytes: sums[module]}
			}
		}
	}
	return largest
}

func (pr *protection) addKill(kill pressure.Kill) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.kills = append(slices.DeleteFunc(pr.kills, func(k pressure.Kill) bool { return k.Module == kill.Module }), kill)
}

func (pr *protection) recentKills() []pressure.Kill {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.kills = slices.DeleteFunc(pr.kills, func(k pressure.Kill) bool { return clock.Now().Sub(k.Time) > killReportTime })
	return slices.Clone(pr.kills)
}
