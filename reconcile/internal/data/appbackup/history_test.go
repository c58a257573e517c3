package appbackup

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// The history test overlaps random operations and faults while two ledgers acknowledge writes. It then removes the faults,
// follows Mesh's advice, and checks that every write is present or was reported, and that every success was true.
// A failure prints a shortened history, unless MESH_HISTORY_SHORTEN=no. Add every operation that changes where data lives.

// Seeds 8 to 11 have each kind of provider, and three of them complete a restore, which a mutant requires.
func TestHistory(t *testing.T) { checkHistories(t, 8, 4) }

// In this history, a restore fails while it recreates a removed module on another node. The doctor's command must then finish it.
func TestHistoryRepeatsAFailedRecreation(t *testing.T) { checkHistories(t, 64, 1) }

// In this history, a module is removed while a move adds a second database server. Deploying it again needs the advice to choose one.
func TestHistoryChoosesAProviderForARemovedModule(t *testing.T) { checkHistories(t, 67, 1) }

// In this history, the mesh is recovered while it undoes a move, and has already emptied the new database.
func TestHistoryAdoptsTheOriginOfAFailedMove(t *testing.T) { checkHistories(t, 89, 1) }

// Every seventh history runs beside the server that a recovery has replaced.
func TestHistoryBesideTheOldServer(t *testing.T) { checkHistories(t, 12, 1) }

// Every seventh history ends with a rehearsal.
func TestHistoryEndsWithARehearsal(t *testing.T) { checkHistories(t, 13, 1) }

func TestSoakHistory(t *testing.T) { checkHistories(t, 1, testenv.Scale(30, 2000)) }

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
			actions := history.Generate(uint64(seed), nodeNames)
			if seed%7 == 5 {
				actions = withOldServer(actions)
			}
			if seed%7 == 6 {
				actions = append(actions, history.Action{Name: rehearseAction})
			}
			providers := providers{twoDatabases: seed%3 == 0, withCluster: seed%4 == 2} // those histories take longer
			problems, transcript := playHistory(t, actions, providers)
			if len(problems) == 0 {
				return
			}
			for i := len(actions) - 1; i >= 0 && os.Getenv("MESH_HISTORY_SHORTEN") != "no"; i-- { // each attempt takes as long as the history
				fewer := slices.Delete(slices.Clone(actions), i, i+1)
				if remaining, shorter := playHistory(t, fewer, providers); len(remaining) > 0 {
					actions, problems, transcript = fewer, remaining, shorter
				}
			}
			t.Errorf("MESH_HISTORY=%d:\n  %s\nafter:\n  %s", seed, strings.Join(problems, "\n  "), strings.Join(transcript, "\n  "))
		})
	}
}

// session is a mesh, and what its operator has been told.
type session struct {
	*mesh
	version     int
	restoreMesh func()
	releases    []int64                  // whose result has not been checked
	runs        map[string]api.BackupRun // as last seen
	laterUse    map[string]bool          // by module and node: Mesh says that a superseded copy may have later writes
	transcript  []string
	problems    []string
	removals    []removalRequest
	providers
}

// providers are those that a history has besides postgres.
type providers struct {
	twoDatabases bool // each ledger also writes to Redis or MySQL
	withCluster  bool // shop begins in postgres-cluster, which is scaled and deployed meanwhile
}

var ledgers = map[string][]func(*schema.Manifest){"shop": {withJobs}, "journal": {withVolume}}

func playHistory(t *testing.T, actions []history.Action, providers providers) (problems, transcript []string) {
	h := &session{mesh: newSerialMesh(t), runs: map[string]api.BackupRun{}, laterUse: map[string]bool{}}
	if h.providers = providers; h.twoDatabases {
		h.addOptionalProviders()
	}
	h.build("shop", "1")
	h.build("journal", "1")
	if h.withCluster {
		h.addCluster()
		do(h.mesh, api.DatabaseUse, api.DatabaseUseIn{Module: "shop", Provision: survey.PostgresProvision, Provider: dbcluster.Module, Empty: true})
	}
	do(h.mesh, api.PlacementPut, api.PlaceIn{Module: "shop", Replicas: new(2), Heal: new(true)})
	h.release(api.ReleaseIn{Module: "shop"})
	h.assignAndDeploy(api.AssignIn{Module: "journal"}, "n3")
	h.serving = true
	for _, module := range []string{"shop", "journal"} {
		do(h.mesh, api.BackupStart, api.BackupModuleIn{Module: module})
	}
	h.settle()
	h.restoreMesh = h.backUpMesh()
	for _, a := range slices.DeleteFunc(slices.Clone(actions), isRehearsal) {
		if h.perform(a); a.Repeated {
			h.perform(a)
		}
		if h.withCluster {
			h.changeCluster(a)
		}
		for range a.Ticks {
			h.tick()
			h.observe()
		}
	}
	h.recover()
	h.readLaterUse()
	h.checkWrites()
	h.checkConfig()
	h.checkOldServerIgnored()
	if slices.ContainsFunc(actions, isRehearsal) {
		h.rehearse()
	}
	return h.problems, h.transcript
}

func (h *session) readLaterUse() {
	note := func(module, node string, use api.LaterUse) {
		h.laterUse[module+" "+node] = h.laterUse[module+" "+node] || use == api.LaterUsePossible
	}
	for _, e := range h.returnEvents() {
		note(e.Module, e.Node, e.LaterUse)
	}
	for _, d := range do(h.mesh, api.DatabaseList, api.None{}).Superseded {
		_, node, _ := strings.Cut(d.Provider, "@")
		note(d.Module, node, d.LaterUse)
	}
}

func (h *session) build(module, version string) {
	manifest := application(module, version, ledgers[module]...)
	if h.twoDatabases {
		withSecondDatabase(&manifest)
	}
	h.record(manifest)
}

func (h *session) note(format string, args ...any) {
	h.transcript = append(h.transcript, fmt.Sprintf("at write %d: ", len(h.writes))+fmt.Sprintf(format, args...))
}

func (h *session) perform(a history.Action) {
	h.note("%s", a)
	if inject := faults[a.Name]; inject != nil {
		inject(h, a)
		return
	}
	var refusal *api.Error
	switch err := operations[a.Name](h, a); {
	case errors.As(err, &refusal):
		h.note("  refused: %s", describeRefusal(refusal))
		if refusal.Remedy == "" && refusal.Code != api.CodeInvalidInput {
			h.problems = append(h.problems, "a refusal names no next command: "+refusal.Message)
		}
	case err != nil:
		h.problems = append(h.problems, a.Name+": "+err.Error())
	}
}

func try[In, Out any](h *session, call api.Call[In, Out], in In) error {
	out, err := call.Do(h.t.Context(), h.mesh, in)
	if r, isRelease := any(out).(api.Release); isRelease && err == nil {
		h.releases = append(h.releases, r.ID)
	}
	return err
}

func (h *session) deploy(module string) error {
	h.version++
	h.build(module, "1."+strconv.Itoa(h.version))
	return try(h, api.ReleaseStart, api.ReleaseIn{Module: module})
}

func (h *session) push() {
	for _, push := range h.pushBehind() {
		if h.note("  %s: %s %s %s", push.Node, push.State, push.Message, api.Messages(push.Blocked)); push.Release != 0 && !slices.Contains(h.releases, push.Release) {
			h.releases = append(h.releases, push.Release)
		}
	}
}

func (h *session) setStopped(module string, stopped bool) error {
	return try(h, api.ReleaseStart, api.ReleaseIn{Module: module, Kind: api.ReleaseScale, Stopped: &stopped})
}

func (h *session) firstReplica(module string) (node string) {
	h.check(h.Store.QueryRow(h.t.Context(), `SELECT coalesce(min(node), '') FROM mesh.assignments WHERE module = $1`, module).Scan(&node))
	return node
}

var operations = map[string]func(*session, history.Action) error{
	"deploy": func(h *session, a history.Action) error { return h.deploy(a.Module) },
	"deploy a crashing version": func(h *session, a history.Action) error {
		h.build(a.Module, crashing)
		return try(h, api.ReleaseStart, api.ReleaseIn{Module: a.Module, Retry: true})
	},
	"roll back": func(h *session, a history.Action) error {
		return try(h, api.ReleaseStart, api.ReleaseIn{Module: a.Module, Kind: api.ReleaseRollback})
	},
	"cancel the releases": func(h *session, a history.Action) (err error) {
		for _, r := range do(h.mesh, api.ReleaseList, api.ReleaseListIn{Module: a.Module, Active: true}).Releases {
			_, err = api.ReleaseCancel.Do(h.t.Context(), h.mesh, api.ReleaseRef{ID: r.ID})
		}
		return err
	},
	"scale shop": func(h *session, a history.Action) error {
		if err := try(h, api.PlacementPut, api.PlaceIn{Module: "shop", Replicas: new(1 + a.Ticks%3)}); err != nil {
			return err
		}
		return try(h, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale})
	},
	"stop":  func(h *session, a history.Action) error { return h.setStopped(a.Module, true) },
	"start": func(h *session, a history.Action) error { return h.setStopped(a.Module, false) },
	"run a job of shop": func(h *session, _ history.Action) error {
		return try(h, api.JobStart, api.JobStartIn{Module: "shop", Job: "import"})
	},
	"rotate": func(h *session, a history.Action) error {
		return try(h, api.SecretRotate, api.SecretRotateIn{Module: a.Module, Name: survey.PostgresProvision})
	},
	"push":          func(h *session, _ history.Action) error { h.push(); return nil },
	"set config":    (*session).setConfig,
	"add a domain":  (*session).addDomain,
	"remove":        (*session).remove,
	setTargetAction: (*session).setTarget,
	oldServerAction: (*session).bootOldServer,
	"drain and uncordon": func(h *session, a history.Action) error {
		modules := do(h.mesh, api.NodeDrainPreview, api.NodeDrainIn{Node: a.Node}).Off()
		if err := try(h, api.NodeDrain, api.NodeDrainIn{Node: a.Node, Modules: modules}); err != nil {
			return err
		}
		h.push()
		return try(h, api.NodeUncordon, api.NodeRef{Node: a.Node})
	},
	"back up": func(h *session, a history.Action) error {
		return try(h, api.BackupStart, api.BackupModuleIn{Module: a.Module})
	},
	"cancel the data": func(h *session, a history.Action) error {
		h.cancelRemovals(a.Module)
		return try(h, api.BackupCancel, api.BackupModuleIn{Module: a.Module})
	},
	"move the database": func(h *session, a history.Action) error {
		return try(h, api.BackupMove, api.MoveIn{Module: a.Module, Provider: h.chooseProvider(a)})
	},
	"move with the database": func(h *session, a history.Action) error {
		return try(h, api.BackupMove, api.MoveIn{Module: a.Module, From: h.firstReplica(a.Module), To: a.Node, Provider: h.chooseProvider(a)})
	},
	"restore": func(h *session, a history.Action) error {
		return try(h, api.BackupRestore, api.RestoreIn{Module: a.Module})
	},
	"restore elsewhere": func(h *session, a history.Action) error {
		return try(h, api.BackupRestore, api.RestoreIn{Module: a.Module, To: a.Node, Provider: h.chooseProvider(a)})
	},
}

var faults = map[string]func(*session, history.Action){
	"a node dies":             func(h *session, a history.Action) { h.breakOnly(a.Node, poweredOff) },
	"a node loses the broker": func(h *session, a history.Action) { h.breakOnly(a.Node, cutOff) },
	"a node freezes":          func(h *session, a history.Action) { h.breakOnly(a.Node, frozen) },
	"the node returns":        func(h *session, _ history.Action) { h.breakOnly("", "") },
	"a disk fills":            func(h *session, a history.Action) { h.breakOnly(a.Node, diskFull) },
	// Hosts of earlier releases serve at once. The lab shows that the present one waits.
	"the node returns without the broker": func(h *session, _ history.Action) {
		for _, node := range nodeNames {
			if h.hosts[node].fault == poweredOff {
				h.setFault(node, cutOff)
			}
		}
	},
	"a replica is unhealthy": func(h *session, a history.Action) { h.broken = a.Node + " start " + a.Module },
	"a copying step fails": func(h *session, a history.Action) {
		h.broken = []string{"backup.save", "restore.stage", "restore.swap", "restore.revert"}[a.Ticks%4]
	},
	"the controller restarts": func(h *session, _ history.Action) { h.restartController() },
	"the mesh is backed up":   func(h *session, _ history.Action) { h.restoreMesh = h.backUpMesh() },
	"the mesh is restored": func(h *session, _ history.Action) {
		h.observe()
		h.releases = nil
		h.loseRemovals()
		h.restoreMesh()
		h.recordEpoch()
	},
}

// breakOnly gives one node a fault, and repairs the others.
func (h *session) breakOnly(node, fault string) {
	for _, other := range nodeNames {
		h.setFault(other, "")
	}
	if node != "" {
		h.setFault(node, fault)
	}
}

// observe records the results of runs, and checks those of releases.
func (h *session) observe() {
	h.observeRemovals()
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
		if !h.hasRelease(id) {
			return true
		}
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
func (h *session) recover() {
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
	h.finishRemovals()
	for _, module := range history.Modules {
		h.version++
		h.build(module, "1."+strconv.Itoa(h.version))
	}
	h.push()
	h.wait()
	for _, module := range history.Modules {
		h.must("place", h.placeIfRemoved(module))
		h.must("bind", h.bindIfAmbiguous(module))
		refusal, refused := errors.AsType[*api.Error](h.setStopped(module, false))
		if refused && strings.Contains(refusal.Remedy, "mesh doctor") && h.isAdvisedToRestore(module) {
			h.note("  %s", refusal.Message)
			h.finish(do(h.mesh, api.BackupScan, api.BackupModuleIn{Module: module})) // as the CLI does
			h.must("restore", try(h, api.BackupRestore, api.RestoreIn{Module: module}))
			h.wait()
			h.must("start", h.setStopped(module, false))
		}
		h.must("deploy", h.deploy(module))
	}
	h.wait()
}

func (h *session) isAdvisedToRestore(module string) bool {
	findings, err := selfCheck(h.t.Context(), h.Context())
	h.check(err)
	return slices.ContainsFunc(findings, func(f api.Finding) bool { return strings.Contains(f.Fix, "mesh backup restore "+module) })
}

func (h *session) wait() {
	h.settle()
	h.observe()
}

func (h *session) must(remedy string, err error) {
	if err != nil {
		h.problems = append(h.problems, fmt.Sprintf("the recovery was refused at %s: %v", remedy, err))
	}
}

func (h *session) checkWrites() {
	before := len(h.writes)
	h.tick()
	for _, module := range history.Modules {
		for _, node := range nodeNames {
			wrote := wroteToEachDatabase(h.writes[before:], module, node, h.twoDatabases)
			if mustWrite := h.hosts[node].runs(module) || node == h.firstReplica(module); mustWrite && !wrote {
				h.problems = append(h.problems, fmt.Sprintf("%s on %s does not work after the recovery", module, node))
			}
		}
		if lost := h.lostWrites(module, func(number int) bool { return h.isReported(module, number) }); len(lost) > 0 {
			h.problems = append(h.problems, fmt.Sprintf("%s has silently lost %d writes, from %s to %s", module, len(lost), lost[0], lost[len(lost)-1]))
		}
	}
}

// writesIn returns the number of writes that precede every part of a backup.
func (h *session) writesIn(backup string) int {
	count := len(h.writes)
	for _, host := range h.hosts {
		for part, before := range host.saves {
			if part.run == backup {
				count = min(count, before)
			}
		}
	}
	return count
}

// isReported reports whether the operator has asked for the loss of a write, or has been told where to find it.
func (h *session) isReported(module string, number int) bool {
	w := h.writes[number]
	if h.laterUse[module+" "+w.By] || h.laterUse[module+" "+w.Database] || h.wasDeletedOnRequest(module, number) {
		return true
	}
	for _, run := range h.runs {
		if run.Module != module {
			continue
		}
		// A run that the restore of the mesh has ended says that it may have taken effect.
		abandoned := slices.ContainsFunc(run.Steps, func(s api.BackupStep) bool { return s.State == api.StepRunning })
		mayHaveRestored := run.Kind == api.RunRestore && (run.State != api.RunFailed || run.DataInPlace || abandoned)
		if mayHaveRestored && number >= h.writesIn(run.Backup) && number < h.swaps[run.ID] {
			return true
		}
		for name, kept := range h.hosts[w.Database].data {
			if strings.HasPrefix(name, "reverted ") && strings.Contains(run.Message, name) && slices.Contains(kept, number) {
				return true
			}
		}
	}
	return false
}
