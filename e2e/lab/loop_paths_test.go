package lab

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// releaseScenario is a commit whose page is the scenario's name. Each starts from the result of the one before.
type releaseScenario struct {
	name string
	edit func(*site)
	// disturb precedes the commit, and its result follows the release.
	disturb  func(s sites, module string) (restore func())
	state    string // of the release; empty if none may start
	migrates bool
	pushExit int
}

var releaseScenarios = []releaseScenario{
	{name: "good", state: api.ReleaseSucceeded, migrates: true, pushExit: 0},
	{name: "crash", edit: func(m *site) { m.prelude = "exit 1"; m.window = 10 }, state: api.ReleaseRolledBack, migrates: true, pushExit: 4},
	{name: "hang", edit: func(m *site) { m.prelude = "sleep 9999"; m.window = 10 }, state: api.ReleaseRolledBack, migrates: true, pushExit: 4},
	{name: "failed job", edit: func(m *site) { m.migration = "exit 1" }, state: api.ReleaseFailed, pushExit: 4},
	{name: "written files", disturb: sites.writeUpload, state: api.ReleaseFailed, pushExit: 4},
	// The push's exit code is about its nodes, of which one has not applied it.
	{name: "unreachable node", disturb: sites.disconnectM3, state: api.ReleaseSucceeded, migrates: true, pushExit: 4},
	// This one is last, because repo auto keeps repeating a refused deploy.
	{name: "missing secret", edit: func(m *site) { m.secret = true }, pushExit: 5},
}

// releaseOutcome is what must not depend on the way in which a commit is released.
type releaseOutcome struct {
	pages, data, history, events, alerts, statuses []string
}

func TestLongLoopMatchesDeployAndRepoAuto(t *testing.T) {
	for _, way := range []struct {
		module string
		auto   bool
		// holdsBack is set if a module that cannot be released does not refuse the command, which then raises an alert for it.
		holdsBack bool
		release   func(s sites, module string, c releaseScenario) (commit string)
	}{
		{module: "via-deploy", release: sites.releaseByDeploy},
		{module: "via-push", release: sites.releaseByPush, holdsBack: true},
		{module: "via-auto", release: sites.releaseAutomatically, auto: true},
	} {
		t.Run(way.module, func(t *testing.T) {
			s := newSites(t, way.module)
			first := site{name: way.module, page: "first", nodes: s.nodes[1:], volume: true, migration: "{ cat /www/index.html; echo; } >>/www/data/log"}
			s.install(first)
			if way.auto {
				s.awaitOperation(way.module, func() { s.runMesh("repo", "auto", s.url, "deploy") })
				defer s.runMesh("repo", "auto", s.url, "off")
			}
			for _, c := range releaseScenarios {
				t.Run(c.name, func(t *testing.T) {
					s := s
					s.TB = t
					s.checkScenario(c, first, way.holdsBack, func() string { return way.release(s, way.module, c) })
				})
			}
		})
	}
}

func (s sites) checkScenario(c releaseScenario, module site, holdsBack bool, release func() (commit string)) {
	want := c.predict(s.observe(module, ""), holdsBack)
	module.page = c.name
	if c.edit != nil {
		c.edit(&module)
	}
	s.writeSite(module)
	restore := func() {}
	if c.disturb != nil {
		restore = c.disturb(s, module.name)
	}
	commit := release()
	// A held module has no release whose result awaitHistory could wait for.
	s.waitFor("the events of "+module.name+" arrive", func() bool { return len(s.inbox.read(eventsOf(module.name))) >= len(want.events) })
	s.awaitHistory(module.name)
	restore()
	if got := s.observe(module, commit); fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		s.Errorf("outcome:\n%+v\nwant:\n%+v", got, want)
	}
}

// predict returns the outcome of the scenario, given that of the earlier ones.
func (c releaseScenario) predict(o releaseOutcome, holdsBack bool) releaseOutcome {
	if c.state == "" {
		if holdsBack {
			o.events = append(o.events, "release.held")
			o.alerts = append(o.alerts, "failure")
		}
		return o
	}
	if c.migrates {
		o.data = append(o.data, c.name)
	}
	result := "failure"
	if c.state == api.ReleaseSucceeded {
		result = "success"
		o.pages = []string{c.name, c.name}
	}
	o.history = append(o.history, api.ReleaseDeploy+":"+c.state)
	o.events = append(o.events, "release.started", "release."+c.state)
	o.alerts = append(o.alerts, result)
	o.statuses = []string{result}
	return o
}

func (s sites) observe(module site, commit string) (o releaseOutcome) {
	for _, r := range s.awaitHistory(module.name) {
		o.history = append(o.history, r.Kind+":"+r.State)
	}
	for _, m := range module.nodes {
		o.pages = append(o.pages, s.awaitFile(m, module.name, "/"))
	}
	o.data = strings.Split(s.execOnM2(module.name, "cat /www/data/log"), "\n") // the job runs on the first node
	o.events = s.inbox.read(eventsOf(module.name))
	o.alerts = s.inbox.alerts(module.name)
	o.statuses = s.inbox.read(deployStatusesOf(module.name, commit))
	return o
}

func (s sites) releaseByDeploy(module string, c releaseScenario) string {
	commit := s.commitAll(c.name)
	if code := s.meshExitCode("deploy", module, "-y"); (code == 0) != (c.state == api.ReleaseSucceeded) {
		s.Errorf("exit code = %d, want 0 exactly if the release succeeds", code)
	}
	return commit
}

func (s sites) releaseByPush(_ string, c releaseScenario) string {
	commit := s.commitAll(c.name)
	s.runMesh("build", "--behind")
	if code := s.meshExitCode("push", "--behind", "-y", "--timeout=2m"); code != c.pushExit {
		s.Errorf("exit code = %d, want %d", code, c.pushExit)
	}
	return commit
}

func (s sites) releaseAutomatically(module string, c releaseScenario) (commit string) {
	s.awaitOperation(module, func() {
		commit = s.commitAll(c.name)
		s.runMesh("repo", "refresh", s.url)
	})
	return commit
}

// awaitOperation waits for the end of the operation that cause makes the controller start.
func (s sites) awaitOperation(module string, cause func()) {
	newest := func() api.Operation {
		var list api.OperationListOut
		s.runMeshJSON(&list, "call", "operations/list", fmt.Sprintf(`{"module": %q}`, module))
		if len(list.Operations) == 0 {
			return api.Operation{}
		}
		return list.Operations[0]
	}
	before := newest()
	cause()
	s.waitFor("the automatic deploy ends", func() bool {
		op := newest()
		return op.ID > before.ID && op.Done()
	})
}

func (s sites) execOnM2(module, script string) string {
	s.Helper()
	return s.runMesh("exec", module+"/server", "--node", "m2", "--", "sh", "-ec", script)
}

// writeUpload writes a file outside the module's volume, which the release must not delete.
func (s sites) writeUpload(module string) (restore func()) {
	s.execOnM2(module, "mkdir /www/uploads; echo photo >/www/uploads/a")
	return func() {
		if got := s.execOnM2(module, "cat /www/uploads/a; rm -r /www/uploads"); got != "photo" {
			s.Errorf("upload = %q, want photo", got)
		}
	}
}

func (s sites) disconnectM3(string) (restore func()) {
	s.must(s.m3.Cut(s.Context()))
	s.reconnectOnCleanup(s.m3)
	s.waitFor("m3 counts as unreachable", func() bool { return time.Since(s.getNode("m3").LastReport)+shared.clockOffset > api.UnreachableAfter })
	return func() {
		s.must(s.m3.Heal(s.Context()))
		s.waitNewReports()
		s.waitAllApplied()
	}
}
