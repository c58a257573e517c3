package lab

import (
	"encoding/json"
	"errors"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// testHistory plays one history, or under `make soak` as many as there is time for.
func (l *ledgers) testHistory() {
	soaking := testenv.Soaking(l, 1)
	for round := 0; soaking(round) && !l.Failed(); round++ {
		seed := testenv.SoakSeed(l) + uint64(round)
		l.Logf("MESH_SOAK_SEED=%d", seed)
		s := &session{
			ledgers: l, began: time.Now(), restoreMesh: l.backUpMesh(), repair: func() {},
			runs: map[string]api.BackupRun{}, laterUse: map[string]time.Time{},
		}
		l.whileWriting(func() {
			for _, a := range history.Generate(seed, []string{"m2", "m3", "m4"}) {
				if s.perform(a); a.Repeated {
					s.perform(a)
				}
				time.Sleep(time.Duration(a.Ticks) * history.Tick) // the pause is part of the history
				s.observe()
			}
			s.recover()
		})
		l.assertNoLostWrites(s.isReported)
	}
}

// session is one history, and what its operator has been told.
type session struct {
	*ledgers
	began       time.Time
	restoreMesh func()
	repair      func()       // ends the present fault of a node
	off         *lab.Machine // the node, if that fault is a power cut
	commands    sync.WaitGroup
	started     atomic.Int64 // counts the actions
	unsettled   atomic.Int64 // counts the running commands and the present fault

	told     sync.Mutex
	runs     map[string]api.BackupRun // restores and moves, as last seen
	laterUse map[string]time.Time     // by module and node: when an event last said that a superseded copy may have writes
}

func (s *session) perform(a history.Action) {
	s.Logf("%s %s", time.Now().Format(time.TimeOnly), a)
	s.started.Add(1)
	m, provider := s.machine(a.Node), "postgres@"+a.Node
	moved := func() bool { return s.database(a.Module) == a.Node }
	switch a.Name {
	case "deploy", "deploy a crashing version":
		version := s.commitVersion(a.Module, map[bool]string{true: "good", false: "crash"}[a.Name == "deploy"])
		s.start(func() bool { return s.hasServed(a.Module, version) }, "deploy", a.Module)
	case "roll back":
		s.start(nil, "rollback", "--module", a.Module)
	case "cancel the releases":
		s.start(nil, "deploy", a.Module, "--cancel")
	case "scale shop":
		s.start(s.unlessOverlapped(func() bool { return len(s.replicaNodes("shop")) == 1+a.Ticks%3 }), "scale", "shop", strconv.Itoa(1+a.Ticks%3))
	case "stop", "start":
		s.start(s.unlessOverlapped(func() bool { return s.responds(a.Module) == (a.Name == "start") }), a.Name, a.Module)
	case "run a job of shop":
		s.start(nil, "run", "shop/migrate")
	case "rotate":
		s.start(nil, "secret", "rotate", a.Module, "postgresql")
	case "set config":
		s.start(nil, "config", "set", a.Module, "SET_AT="+time.Now().Format(time.TimeOnly), "--deploy")
	case "add a domain":
		s.start(nil, "domain", "add", a.Module, a.Node+".example.org", "--deploy")
	case "remove":
		s.start(s.unlessOverlapped(func() bool { return !s.responds(a.Module) }), "rm", a.Module)
	case "push":
		s.start(nil, "push", "--behind")
	case "drain and uncordon":
		s.succeeds("node", "drain", a.Node, "-y", "--timeout", "10s")
		s.succeeds("node", "uncordon", a.Node)
	case "back up":
		s.start(nil, "backup", "run", a.Module)
	case "cancel the data":
		s.start(nil, "backup", "cancel", a.Module)
	case "move the database":
		s.start(s.unlessOverlapped(moved), "move", a.Module, "--provider", provider)
	case "move with the database":
		s.start(s.unlessOverlapped(moved), "move", a.Module, "--from", append(s.replicaNodes(a.Module), "m2")[0], "--to", a.Node, "--provider", provider)
	case "restore":
		s.start(nil, "backup", "restore", a.Module)
	case "restore elsewhere":
		s.start(s.unlessOverlapped(moved), "backup", "restore", a.Module, "--to", a.Node, "--provider", provider)
	default:
		s.inject(a.Name, m)
	}
}

func (s *session) inject(fault string, m *lab.Machine) {
	switch fault {
	case "a node dies":
		s.replaceFault(func() func() {
			s.must(m.CutPower(s.Context()))
			s.off = m
			return func() { s.must(m.Start(s.Context())) }
		})
	case "a node loses the broker":
		s.replaceFault(func() func() { return s.blockBroker(m) })
	case "a node freezes":
		s.replaceFault(func() func() {
			s.must(m.Signal(s.Context(), "STOP", ""))
			return func() { s.must(m.Signal(s.Context(), "CONT", "")) }
		})
	case "a disk fills":
		s.replaceFault(func() func() { return s.fillDisk(m) })
	case "the node returns":
		s.replaceFault(nil)
	case "the node returns without the broker":
		if s.off != nil {
			unblock := s.blockBroker(s.off)
			s.replaceFault(func() func() { return unblock })
		}
	case "a replica is unhealthy":
		_ = m.Signal(s.Context(), "KILL", "server") // fails if the node has no replica
	case "a copying step fails":
		for _, node := range s.nodes {
			_ = node.Signal(s.Context(), "KILL", "restic") // fails if nothing is being copied
		}
	case "the controller restarts":
		s.waitFor("the controller responds", func() bool { return s.succeeds("node", "ls") })
		s.killController()
	case "the mesh is backed up":
		s.restoreMesh = s.backUpMesh()
	case "the mesh is restored":
		s.observe()
		s.restoreMesh()
		s.abandonRuns()
	default:
		s.Fatalf("the lab cannot play %q", fault)
	}
}

// replaceFault repairs the node that has a fault, and then calls inject unless that is nil.
func (s *session) replaceFault(inject func() (repair func())) {
	s.repair()
	if s.repair, s.off = func() {}, nil; inject != nil {
		s.unsettled.Add(1)
		repair := inject()
		s.repair = func() { repair(); s.unsettled.Add(-1) }
	}
}

// start runs a command in the background. If it exits with 0, claim must hold, unless that is nil.
func (s *session) start(claim func() bool, args ...string) {
	s.unsettled.Add(1)
	s.commands.Go(func() {
		defer s.unsettled.Add(-1)
		out, err := s.tryRun(s.m1, "mesh", append(args, "-y", "--timeout", "8m")...)
		exit := new(exec.ExitError)
		switch {
		case err == nil && claim != nil && !claim():
			s.Errorf("mesh %s exited with 0, but has not done that:\n%s", strings.Join(args, " "), out)
		case errors.As(err, &exit):
			lines := strings.Split(strings.TrimSpace(err.Error()), "\n")
			s.Logf("  mesh %s: %s: %s", strings.Join(args, " "), exit, strings.Join(lines[max(0, len(lines)-2):], " "))
		default:
			s.Logf("  mesh %s: done", strings.Join(args, " "))
		}
		s.observe()
	})
}

// unlessOverlapped excuses a claim about the present state if a fault or another command may have changed that state since.
func (s *session) unlessOverlapped(claim func() bool) func() bool {
	return func() bool {
		started, alone := s.started.Load(), s.unsettled.Load() == 1
		return claim() || !alone || s.started.Load() != started
	}
}

// responds asks every ingress, and reports whether one has a replica.
func (s *session) responds(module string) bool {
	var responded atomic.Bool
	var requests sync.WaitGroup
	for _, m := range s.nodes {
		requests.Go(func() {
			if _, ok := s.request(m, module, "/", ""); ok {
				responded.Store(true)
			}
		})
	}
	requests.Wait()
	return responded.Load()
}

// hasServed accepts a later version, which the deploy may have built. A crashing version never responds.
func (s *session) hasServed(module string, version int) bool {
	stopped := s.isStopped(module)
	s.responds(module)
	s.mu.Lock()
	defer s.mu.Unlock()
	return stopped || s.served[module] >= version
}

// observe records what Mesh says about restores, moves and nodes that have returned.
func (s *session) observe() {
	s.told.Lock()
	defer s.told.Unlock()
	var runs []api.BackupRun // no command lists them all
	out, _ := s.trySQL(`SELECT json_agg(r) FROM (SELECT id, module, kind, backup, state, message, started_at AS started, ended_at AS ended
FROM mesh.backup_runs) r`)
	_ = json.Unmarshal([]byte(out), &runs) // fails while the mesh is being restored
	for _, run := range runs {
		if seen, known := s.runs[run.ID]; !known || seen.State == api.RunRunning {
			s.runs[run.ID] = run
		}
	}
	var events api.EventListOut
	s.query(&events, "events", "--type", "backup.superseded")
	for _, e := range events.Events {
		var data struct {
			Node     string
			LaterUse api.LaterUse
		}
		if json.Unmarshal(e.Data, &data) == nil && data.LaterUse == api.LaterUsePossible && e.At.After(s.began) {
			s.laterUse[strings.TrimPrefix(e.Subject, "module/")+" "+data.Node] = e.At
		}
	}
}

// abandonRuns ends the runs that the mesh has forgotten. The operator has asked for them, and they may have taken effect.
func (s *session) abandonRuns() {
	s.told.Lock()
	defer s.told.Unlock()
	for id, run := range s.runs {
		if run.State == api.RunRunning {
			run.State, run.Ended = api.RunSucceeded, time.Now()
			s.runs[id] = run
		}
	}
}

// recover removes the faults, and follows Mesh's advice until both ledgers are deployed and started.
func (s *session) recover() {
	s.Logf("%s recover", time.Now().Format(time.TimeOnly))
	s.replaceFault(nil)
	s.commands.Wait()
	s.waitFor("the nodes report, and no restore or move is running", func() bool {
		var listed api.NodeListOut
		s.observe()
		for _, run := range s.runs {
			if run.State == api.RunRunning {
				return false
			}
		}
		return s.query(&listed, "node", "ls") && !slices.ContainsFunc(listed.Nodes, func(n api.Node) bool { return time.Since(n.LastReport) > 20*time.Second })
	})
	s.followAdvice("backup.ahead")
	for _, module := range history.Modules {
		s.commitVersion(module, "good")
	}
	s.runMesh("build", "--behind")
	s.Log(s.tryRun(s.m1, "mesh", "push", "--behind", "-y")) // it holds back a module whose data is incomplete
	s.followAdvice("backup.incomplete")
	for _, module := range history.Modules {
		if len(s.replicaNodes(module)) == 0 { // it was removed
			s.runMesh("deploy", module, "--replicas", "1", "-y")
		}
		s.runMesh("start", module, "-y")
		s.commitVersion(module, "good")
		s.runMesh("deploy", module, "-y")
	}
	s.waitHealthy()
	s.observe()
}

// isReported reports whether the operator has asked for the loss of a write, or has been told where to find it.
func (s *session) isReported(w history.Write, sent time.Time) bool {
	named := sent.Before(s.laterUse[w.Module+" "+w.By]) || sent.Before(s.laterUse[w.Module+" "+w.Database])
	for _, run := range s.runs {
		if run.Module != w.Module {
			continue
		}
		// A backup has the ID of its run, and the writes from before that.
		tookEffect := run.State == api.RunSucceeded || run.DataInPlace
		restored := run.Kind == api.RunRestore && tookEffect && sent.After(s.runs[run.Backup].Started.Add(-time.Second))
		kept := sent.After(run.Started) && strings.Contains(run.Message, "reverted")
		if (sent.Before(run.Ended) && (restored || kept)) || (named && run.Kind == api.RunRestore && sent.After(run.Started)) {
			return true
		}
	}
	return false
}
