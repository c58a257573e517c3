package appbackup

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// The history test overlaps random operations and faults while two ledgers acknowledge writes. It then removes the faults,
// follows Mesh's advice, and checks that every write is present or was reported, and that every success was true.

const actionsPerHistory = 14

func TestHistory(t *testing.T) { checkHistories(t, 1, 20) }

func TestSoakHistory(t *testing.T) { checkHistories(t, testenv.Scale(21, 1), testenv.Scale(10, 2000)) }

// checkHistories runs the histories of count seeds, or those that MESH_HISTORY selects, as FIRST or FIRST-LAST.
func checkHistories(t *testing.T, first, count int) {
	t.Parallel()
	if selected := os.Getenv("MESH_HISTORY"); selected != "" {
		var last int
		if n, _ := fmt.Sscanf(selected, "%d-%d", &first, &last); n == 0 {
			t.Fatalf("MESH_HISTORY=%s: want FIRST or FIRST-LAST", selected)
		}
		count = max(1, last-first+1)
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			t.Parallel()
			actions := generateActions(uint64(seed))
			problems, transcript := playHistory(t, actions)
			if len(problems) == 0 {
				return
			}
			for i := len(actions) - 1; i >= 0 && os.Getenv("MESH_HISTORY_SHORTEN") != "no"; i-- { // each attempt takes as long as the history
				fewer := slices.Delete(slices.Clone(actions), i, i+1)
				if remaining, shorter := playHistory(t, fewer); len(remaining) > 0 {
					actions, problems, transcript = fewer, remaining, shorter
				}
			}
			t.Errorf("MESH_HISTORY=%d:\n  %s\nafter:\n  %s", seed, strings.Join(problems, "\n  "), strings.Join(transcript, "\n  "))
		})
	}
}

// action is an operation or fault, and the time until the next one.
type action struct {
	name, module, node string
	ticks              int
	repeated           bool // the response is lost, so the operator repeats the command
}

// generateActions favours changes of place, and overlaps them with the others.
func generateActions(seed uint64) []action {
	random := rand.New(rand.NewPCG(seed, 0))
	names := slices.Concat(slices.Sorted(maps.Keys(operations)), slices.Sorted(maps.Keys(faults)))
	changes := []string{"move the database", "move the database", "move with the database", "restore", "restore elsewhere"}
	actions := make([]action, actionsPerHistory)
	module := "shop"
	for i := range actions {
		name := names[random.IntN(len(names))]
		if i%5 == 1 {
			name, module = changes[random.IntN(len(changes))], []string{"shop", "shop", "journal"}[random.IntN(3)]
		}
		actions[i] = action{name, module, nodeNames[random.IntN(len(nodeNames))], random.IntN(7), random.IntN(8) == 0}
	}
	return actions
}

// history is a mesh, and what its operator has been told.
type history struct {
	*mesh
	version     int
	restoreMesh func()
	releases    []int64                  // whose result has not been checked
	runs        map[string]api.BackupRun // as last seen
	transcript  []string
	problems    []string
}

var ledgers = map[string][]func(*schema.Manifest){"shop": {withJobs}, "journal": {withVolume}}

func playHistory(t *testing.T, actions []action) (problems, transcript []string) {
	h := &history{mesh: newSerialMesh(t), runs: map[string]api.BackupRun{}}
	h.build("shop", "1")
	h.build("journal", "1")
	do(h.mesh, api.PlacementPut, api.PlaceIn{Module: "shop", Replicas: new(2), Heal: new(true)})
	h.release(api.ReleaseIn{Module: "shop"})
	h.assignAndDeploy(api.AssignIn{Module: "journal"}, "n3")
	h.serving = true
	for _, module := range []string{"shop", "journal"} {
		do(h.mesh, api.BackupStart, api.BackupModuleIn{Module: module})
	}
	h.settle()
	h.restoreMesh = h.backUpMesh()
	for _, a := range actions {
		if h.perform(a); a.repeated {
			h.perform(a)
		}
		for range a.ticks {
			h.tick()
			h.observe()
		}
	}
	h.recover()
	h.checkWrites()
	return h.problems, h.transcript
}

func (h *history) build(module, version string) {
	h.record(application(module, version, ledgers[module]...))
}

func (h *history) note(format string, args ...any) {
	h.transcript = append(h.transcript, fmt.Sprintf("at write %d: ", len(h.writes))+fmt.Sprintf(format, args...))
}

func (h *history) perform(a action) {
	h.note("%s (%s, %s)", a.name, a.module, a.node)
	if inject := faults[a.name]; inject != nil {
		inject(h, a)
		return
	}
	var refusal *api.Error
	switch err := operations[a.name](h, a); {
	case errors.As(err, &refusal):
		h.note("  refused: %s", describeRefusal(refusal))
		if refusal.Remedy == "" && refusal.Code != api.CodeInvalidInput {
			h.problems = append(h.problems, "a refusal names no next command: "+refusal.Message)
		}
	case err != nil:
		h.problems = append(h.problems, a.name+": "+err.Error())
	}
}

func try[In, Out any](h *history, call api.Call[In, Out], in In) error {
	out, err := call.Do(h.t.Context(), h.mesh, in)
	if r, isRelease := any(out).(api.Release); isRelease && err == nil {
		h.releases = append(h.releases, r.ID)
	}
	return err
}

func (h *history) deploy(module string) error {
	h.version++
	h.build(module, "1."+strconv.Itoa(h.version))
	return try(h, api.ReleaseStart, api.ReleaseIn{Module: module})
}

func (h *history) push() {
	for _, push := range h.pushBehind() {
		if h.note("  %s: %s %s %s", push.Node, push.State, push.Message, api.Messages(push.Blocked)); push.Release != 0 && !slices.Contains(h.releases, push.Release) {
			h.releases = append(h.releases, push.Release)
		}
	}
}

func (h *history) setStopped(module string, stopped bool) error {
	return try(h, api.ReleaseStart, api.ReleaseIn{Module: module, Kind: api.ReleaseScale, Stopped: &stopped})
}

func (h *history) firstReplica(module string) (node string) {
	h.check(h.Store.QueryRow(h.t.Context(), `SELECT coalesce(min(node), '') FROM mesh.assignments WHERE module = $1`, module).Scan(&node))
	return node
}

var operations = map[string]func(*history, action) error{
	"deploy": func(h *history, a action) error { return h.deploy(a.module) },
	"deploy a crashing version": func(h *history, a action) error {
		h.build(a.module, crashing)
		return try(h, api.ReleaseStart, api.ReleaseIn{Module: a.module, Retry: true})
	},
	"roll back": func(h *history, a action) error {
		return try(h, api.ReleaseStart, api.ReleaseIn{Module: a.module, Kind: api.ReleaseRollback})
	},
	"cancel the releases": func(h *history, a action) (err error) {
		for _, r := range do(h.mesh, api.ReleaseList, api.ReleaseListIn{Module: a.module, Active: true}).Releases {
			_, err = api.ReleaseCancel.Do(h.t.Context(), h.mesh, api.ReleaseRef{ID: r.ID})
		}
		return err
	},
	"scale shop": func(h *history, a action) error {
		if err := try(h, api.PlacementPut, api.PlaceIn{Module: "shop", Replicas: new(1 + a.ticks%3)}); err != nil {
			return err
		}
		return try(h, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale})
	},
	"stop":  func(h *history, a action) error { return h.setStopped(a.module, true) },
	"start": func(h *history, a action) error { return h.setStopped(a.module, false) },
	"run a job of shop": func(h *history, _ action) error {
		return try(h, api.JobStart, api.JobStartIn{Module: "shop", Job: "import"})
	},
	"rotate": func(h *history, a action) error {
		return try(h, api.SecretRotate, api.SecretRotateIn{Module: a.module, Name: postgresProvision})
	},
	"push": func(h *history, _ action) error { h.push(); return nil },
	"drain and uncordon": func(h *history, a action) error {
		modules := do(h.mesh, api.NodeDrainPlan, api.NodeRef{Node: a.node}).Off()
		if err := try(h, api.NodeDrain, api.NodeDrainIn{Node: a.node, Modules: modules}); err != nil {
			return err
		}
		h.push()
		return try(h, api.NodeUncordon, api.NodeRef{Node: a.node})
	},
	"back up": func(h *history, a action) error { return try(h, api.BackupStart, api.BackupModuleIn{Module: a.module}) },
	"cancel the data": func(h *history, a action) error {
		return try(h, api.BackupCancel, api.BackupModuleIn{Module: a.module})
	},
	"move the database": func(h *history, a action) error {
		return try(h, api.BackupMove, api.MoveIn{Module: a.module, Provider: "postgres@" + a.node})
	},
	"move with the database": func(h *history, a action) error {
		return try(h, api.BackupMove, api.MoveIn{Module: a.module, From: h.firstReplica(a.module), To: a.node, Provider: "postgres@" + a.node})
	},
	"restore": func(h *history, a action) error {
		return try(h, api.BackupRestore, api.RestoreIn{MoveIn: api.MoveIn{Module: a.module}})
	},
	"restore elsewhere": func(h *history, a action) error {
		return try(h, api.BackupRestore, api.RestoreIn{MoveIn: api.MoveIn{Module: a.module, To: a.node, Provider: "postgres@" + a.node}})
	},
}

var faults = map[string]func(*history, action){
	"a node dies":             func(h *history, a action) { h.breakOnly(a.node, poweredOff) },
	"a node loses the broker": func(h *history, a action) { h.breakOnly(a.node, cutOff) },
	"a node freezes":          func(h *history, a action) { h.breakOnly(a.node, frozen) },
	"the node returns":        func(h *history, _ action) { h.breakOnly("", "") },
	"a replica is unhealthy":  func(h *history, a action) { h.broken = a.node + " start " + a.module },
	"a copying step fails": func(h *history, a action) {
		h.broken = []string{"backup.save", "restore.stage", "restore.swap", "restore.revert"}[a.ticks%4]
	},
	"the controller restarts": func(h *history, _ action) { h.restartController() },
	"the mesh is backed up":   func(h *history, _ action) { h.restoreMesh = h.backUpMesh() },
	"the mesh is restored": func(h *history, _ action) {
		h.observe()
		h.releases = nil
		h.restoreMesh()
	},
}

// breakOnly gives one node a fault, and repairs the others.
func (h *history) breakOnly(node, fault string) {
	for _, other := range nodeNames {
		h.setFault(other, "")
	}
	if node != "" {
		h.setFault(node, fault)
	}
}

// observe records the results of runs, and checks those of releases.
func (h *history) observe() {
	runs, err := queryRuns(h.t.Context(), h.Store, `WHERE kind = ANY($1)`, []string{api.RunRestore, api.RunMove})
	h.check(err)
	for _, r := range runs {
		if seen, known := h.runs[r.ID]; !known || seen.State == api.RunRunning {
			if h.runs[r.ID] = r.status(); r.State != api.RunRunning {
				h.note("  the %s of %s %s: %s", r.Kind, r.Module, r.State, r.Message)
			}
		}
	}
	h.releases = slices.DeleteFunc(h.releases, func(id int64) bool {
		r := h.showRelease(id)
		if r.Done() {
			h.note("  the %s of %s %s: %s", r.Kind, r.Module, r.State, r.Message)
		}
		if r.State == api.ReleaseSucceeded && r.Manifest != "" && !h.applied[r.Manifest] {
			h.problems = append(h.problems, fmt.Sprintf("release %d has succeeded, but no node has applied its version", id))
		}
		return r.Done()
	})
}

// recover removes the faults, and follows Mesh's advice until both ledgers are deployed and started.
func (h *history) recover() {
	h.note("recover")
	h.breakOnly("", "")
	h.broken = ""
	h.wait()
	findings, err := selfCheck(h.t.Context(), h.Context())
	h.check(err)
	for _, f := range findings {
		if f.Check == "backup.ahead" {
			_, module, _ := strings.Cut(f.Fix, "mesh backup adopt ")
			module, _, _ = strings.Cut(module, ",")
			h.note("  %s", f.Message)
			h.must("adopt", try(h, api.BackupAdopt, api.AdoptIn{Module: module}))
		}
	}
	for module := range ledgers {
		h.version++
		h.build(module, "1."+strconv.Itoa(h.version))
	}
	h.push()
	h.wait()
	for _, module := range slices.Sorted(maps.Keys(ledgers)) {
		var refusal *api.Error
		if errors.As(h.setStopped(module, false), &refusal) && strings.Contains(refusal.Remedy, "mesh backup restore") {
			h.note("  %s", refusal.Message)
			h.finish(do(h.mesh, api.BackupScan, api.BackupModuleIn{Module: module})) // as the CLI does
			h.must("restore", try(h, api.BackupRestore, api.RestoreIn{MoveIn: api.MoveIn{Module: module}}))
			h.wait()
			h.must("start", h.setStopped(module, false))
		}
		h.must("deploy", h.deploy(module))
	}
	h.wait()
}

func (h *history) wait() {
	h.settle()
	h.observe()
}

func (h *history) must(remedy string, err error) {
	if err != nil {
		h.problems = append(h.problems, fmt.Sprintf("the recovery was refused at %s: %v", remedy, err))
	}
}

func (h *history) checkWrites() {
	before := len(h.writes)
	h.tick()
	for _, module := range slices.Sorted(maps.Keys(ledgers)) {
		for _, node := range nodeNames {
			wrote := slices.ContainsFunc(h.writes[before:], func(w write) bool { return w.module == module && w.by == node })
			if mustWrite := h.hosts[node].runs(module) || node == h.firstReplica(module); mustWrite && !wrote {
				h.problems = append(h.problems, fmt.Sprintf("%s on %s does not work after the recovery", module, node))
			}
		}
		if lost := h.lostWrites(module, func(number int) bool { return h.isReported(module, number) }); len(lost) > 0 {
			h.problems = append(h.problems, fmt.Sprintf("%s has silently lost %d writes, from %s to %s", module, len(lost), lost[0], lost[len(lost)-1]))
		}
	}
}

// isReported reports whether the operator has asked for the loss of a write, or has been told where to find it.
func (h *history) isReported(module string, number int) bool {
	w := h.writes[number]
	for _, run := range h.runs {
		if run.Module != module {
			continue
		}
		if run.Kind == api.RunRestore && run.State != api.RunFailed {
			warned := strings.Contains(run.Message, describeLostNode(w.by)) || strings.Contains(run.Message, describeLostNode(w.database))
			if number < h.swaps[run.ID] || warned {
				return true
			}
		}
		for name, kept := range h.hosts[w.database].data {
			if strings.HasPrefix(name, "reverted ") && strings.Contains(run.Message, name) && slices.Contains(kept, number) {
				return true
			}
		}
	}
	return false
}
