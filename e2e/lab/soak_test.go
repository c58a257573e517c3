package lab

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// fault is something that can happen to one of several machines.
type fault struct {
	name           string
	machines       []*lab.Machine
	inject, repair func(*lab.Machine, context.Context) error
}

func (f fleet) machineFaults() []fault {
	all := []*lab.Machine{f.m1, f.m2, f.m3}
	return []fault{
		{"is disconnected", all, (*lab.Machine).Cut, (*lab.Machine).Heal},
		{"is powered off", all, func(m *lab.Machine, _ context.Context) error { return m.Kill() }, (*lab.Machine).Start},
		{"is frozen", all, signal("STOP", ""), signal("CONT", "")},
	}
}

// processFaults need no repair: Mesh restarts its servers, and the lab restarts the engine.
func (f fleet) processFaults() []fault {
	first, nothing := []*lab.Machine{f.m1}, func(*lab.Machine, context.Context) error { return nil }
	return []fault{
		{"has its broker killed", first, signal("KILL", lab.Broker), nothing},
		{"has its database killed", first, signal("KILL", "postgres"), nothing},
		{"has its controller killed", first, func(*lab.Machine, context.Context) error { f.killController(); return nil }, nothing},
		{"has its engine killed", []*lab.Machine{f.m2, f.m3}, signal("KILL", "dockerd"), nothing},
	}
}

// Each round injects a random fault during a push. Afterwards, each node must run exactly one container with
// the pushed setting.
func TestSoakPushSurvivesMachineFaults(t *testing.T) {
	f := sharedFleet(t)
	faults := f.machineFaults()
	if testenv.Scale(false, true) {
		faults = append(faults, f.processFaults()...)
	}
	seed := testenv.SoakSeed(t)
	random := rand.New(rand.NewPCG(seed, seed))
	soaking := testenv.Soaking(t, 1)
	for round := 0; soaking(round); round++ {
		fault := faults[random.IntN(len(faults))]
		m := fault.machines[random.IntN(len(fault.machines))]
		duration := time.Duration(1+random.IntN(testenv.Scale(3, 20))) * time.Second
		description := fmt.Sprintf("round %d, seed %d: %s %s for %s", round, seed, m.Name, fault.name, duration)
		t.Log(description)
		text := fmt.Sprintf("round %d", round)
		for _, name := range []string{"m2", "m3"} {
			f.runMesh("assign", "page", "--node", name, "--set", "text="+text)
		}
		push := f.startMeshCommand("push", "m2", "m3", "-y")            // killed if m1 loses power
		time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond) // vary where the fault interrupts the push
		f.must(fault.inject(m, t.Context()))
		time.Sleep(duration) // how long the fault lasts
		f.must(fault.repair(m, t.Context()))
		<-push.done
		f.waitFor(description+": the push succeeds", func() bool { _, err := f.tryRun(f.m1, "mesh", "push", "m2", "m3", "-y"); return err == nil })
		f.waitAllApplied()
		for _, m := range []*lab.Machine{f.m2, f.m3} {
			// If the node applied the push before the fault, its last report satisfies both waits while the container is still starting.
			var got string
			f.waitFor(description+": "+m.Name+" serves a page", func() bool { got = f.httpGet(m, f.m1, 8095); return got != "" })
			if got != text {
				t.Fatalf("%s: page on %s = %q, want %q", description, m.Name, got, text)
			}
			if all := f.containerIDs(m, "page"); len(all) != 1 {
				t.Fatalf("%s: page containers on %s = %v, want one", description, m.Name, all)
			}
		}
	}
}

func signal(name, program string) func(*lab.Machine, context.Context) error {
	return func(m *lab.Machine, ctx context.Context) error { return m.Signal(ctx, name, program) }
}
