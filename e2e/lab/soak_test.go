package lab

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/testenv"
)

// Machines fail one after the other, in every way the lab knows, while somebody goes on pushing. What was
// pushed last is what runs in the end, once.
func TestSoakMachinesFailWhileSomebodyPushes(t *testing.T) {
	f := theFleet(t)
	faults := []struct {
		name       string
		fail, mend func(*lab.Machine, context.Context) error
	}{
		{"is cut off", (*lab.Machine).Cut, (*lab.Machine).Heal},
		{"loses its power", func(m *lab.Machine, _ context.Context) error { return m.Kill() }, (*lab.Machine).Start},
		{"stands still", signal("STOP"), signal("CONT")},
	}
	seed := testenv.SoakSeed(t)
	chance := rand.New(rand.NewPCG(seed, seed))
	soaking := testenv.Soaking(t, 1)
	for round := 0; soaking(round); round++ {
		fault, m := faults[chance.IntN(len(faults))], []*lab.Machine{f.m1, f.m2, f.m3}[chance.IntN(3)]
		lasts := time.Duration(1+chance.IntN(testenv.Scale(3, 20))) * time.Second
		what := fmt.Sprintf("round %d, seed %d: %s %s for %s", round, seed, m.Name, fault.name, lasts)
		t.Log(what)
		text := fmt.Sprintf("round %d", round)
		for _, name := range []string{"m2", "m3"} {
			f.mesh("assign", "page", "--node", name, "--set", "text="+text)
		}
		push := f.begin("push", "m2", "m3", "-y") // cut short where the first machine loses its power
		time.Sleep(time.Duration(chance.IntN(2000)) * time.Millisecond)
		f.must(fault.fail(m, t.Context()))
		time.Sleep(lasts)
		f.must(fault.mend(m, t.Context()))
		<-push.done
		f.until(what+": the controller answers", func() bool { _, err := f.try(f.m1, "mesh", "push", "m2", "m3", "-y"); return err == nil })
		f.whole()
		for _, m := range []*lab.Machine{f.m2, f.m3} {
			if got := f.serves(m, f.m1, 8095); got != text {
				t.Fatalf("%s: the page on %s says %q, want %q", what, m.Name, got, text)
			}
			if all := f.containers(m, "page"); len(all) != 1 {
				t.Fatalf("%s: the containers of the page on %s are %v", what, m.Name, all)
			}
		}
	}
}

func signal(name string) func(*lab.Machine, context.Context) error {
	return func(m *lab.Machine, ctx context.Context) error { return m.Signal(ctx, name, "") }
}
