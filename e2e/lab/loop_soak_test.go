package lab

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	// concurrentRows is how many releases two cores can run without distorting their timing.
	concurrentRows = 4
	// shortWindow is the health window of a version that will be rolled back, in seconds.
	shortWindow = 12
)

// soakRun is the release of one row.
type soakRun struct {
	*visitors
	row         soakRow
	db          *fakeDatabase
	first, next site
	commit      string // of the next version
}

func TestLongLoopKeepsOnlyAVersionThatIsNoWorse(t *testing.T) {
	s := newSites(t, "rows")
	runs := s.installRows("", soakRows())
	s.buildNextVersions(runs)
	var subtests sync.WaitGroup
	slots := make(chan struct{}, concurrentRows)
	for _, r := range runs {
		slots <- struct{}{}
		subtests.Go(func() {
			defer func() { <-slots }()
			t.Run(r.row.name, func(t *testing.T) { r.deploy(s.in(t)) })
		})
	}
	subtests.Wait()
}

// The rows expect the same from push and repo auto as from deploy. Each way releases them at once.
func TestLongLoopJudgesErrorsAlikeInEachWay(t *testing.T) {
	rows := slices.DeleteFunc(soakRows(), func(row soakRow) bool {
		return !slices.Contains([]string{"all-500", "post", "warm-up", "outage"}, row.name)
	})
	for _, way := range []struct {
		name    string
		release func(sites) (await func())
	}{
		{"push", sites.startFailingPush},
		{"auto", sites.startAutomaticDeploys},
	} {
		t.Run(way.name, func(t *testing.T) {
			s := newSites(t, "rows-"+way.name)
			runs := s.installRows(way.name+"-", rows)
			s.buildNextVersions(runs)
			for _, r := range runs {
				r.startVisitors(s)
			}
			await := way.release(s)
			for _, r := range runs {
				r.disturb()
			}
			await()
			for _, r := range runs {
				s.waitFor(r.module+" has a second release", func() bool { return len(s.history(r.module)) > 1 })
				t.Run(r.row.name, func(t *testing.T) { r.check(s.in(t)) })
			}
		})
	}
}

// in returns the sites for use in a subtest.
func (s sites) in(t *testing.T) sites {
	s.TB = t
	return s
}

func (s sites) startFailingPush() (await func()) {
	push := s.startMeshCommand("push", "--behind", "-y")
	return func() {
		if code, _ := s.awaitExit(push); code != 4 {
			s.Errorf("exit code of the push = %d, want 4", code)
		}
	}
}

func (s sites) startAutomaticDeploys() (await func()) {
	s.runMesh("repo", "auto", s.url, "deploy")
	s.Cleanup(func() { s.runMesh("repo", "auto", s.url, "off") })
	return func() {}
}

// installRows installs the first version of each row, as a module whose name has the prefix.
func (s sites) installRows(prefix string, rows []soakRow) (runs []*soakRun) {
	var modules []site
	for _, row := range rows {
		r := &soakRun{row: row}
		if row.database {
			r.db = s.newFakeDatabase()
		}
		r.first = r.site(s, prefix+row.name, firstVersion, object{})
		r.next = r.site(s, prefix+row.name, nextVersion, object{"FAULT": row.fault})
		r.next.soak = defaultSoak
		if row.rolledBackAt > 0 {
			r.next.window = shortWindow
		}
		if row.renamesColumn {
			r.next.migration = "wget -q -O- " + r.db.url + "/rename"
		}
		runs = append(runs, r)
		modules = append(modules, r.first)
	}
	s.writeFaultyImage()
	s.install(modules...)
	return runs
}

// site returns a version of the row's module.
func (r *soakRun) site(s sites, name, version string, env object) site {
	if r.db != nil {
		env["DATABASE"] = r.db.url
	}
	m := s.faultySite(name, version, env)
	m.volume = r.row.volume
	if r.row.remote {
		m.nodes = []*lab.Machine{s.m2}
	}
	if runFaulty := m.edit; r.row.edit != nil {
		m.edit = func(server object) {
			runFaulty(server)
			r.row.edit(server)
		}
	}
	return m
}

func (s sites) buildNextVersions(runs []*soakRun) {
	for _, r := range runs {
		s.writeSite(r.next)
	}
	commit := s.commitAll("Next")
	for _, r := range runs {
		r.commit = commit
	}
	s.runMesh("build", "--behind")
}

func (r *soakRun) startVisitors(s sites) {
	ingresses := s.nodes
	if r.row.remote {
		ingresses = []*lab.Machine{s.m1, s.m3}
	}
	r.visitors = s.newVisitors(r.first.name, ingresses)
	r.start(r.row.traffic)
	if r.row.before != nil {
		r.row.before(r)
	}
}

// disturb causes the row's event during the soak, if it has one.
func (r *soakRun) disturb() {
	if r.row.during != nil {
		r.awaitVersion(nextVersion)
		r.row.during(r)
	}
}

func (r *soakRun) deploy(s sites) {
	r.startVisitors(s)
	command := s.startMeshCommand("deploy", r.module, "--no-build", "-y")
	r.disturb()
	code, lastLine := s.awaitExit(command)
	s.Logf("exit code %d: %s", code, lastLine)
	release := r.check(s)
	wantCode := 0
	wantLine := "^" + r.module + " serves .*; " + sumRequests(release).String() + "$"
	if r.row.rolledBackAt > 0 {
		wantCode = 4
		wantLine = r.row.message
	}
	if code != wantCode || !regexp.MustCompile(wantLine).MatchString(lastLine) {
		s.Errorf("exit code = %d after %q, want %d after %q", code, lastLine, wantCode, wantLine)
	}
}

// sumRequests returns the requests of all replicas.
func sumRequests(release api.Release) *api.RequestCounts {
	sum := &api.RequestCounts{}
	for _, step := range release.Steps {
		if step.Requests != nil {
			sum.Total += step.Requests.Total
			sum.Errors += step.Requests.Errors
		}
	}
	return sum
}

// check waits for the release, and compares its results with the row.
func (r *soakRun) check(s sites) api.Release {
	history := s.awaitHistory(r.module)
	release := history[len(history)-1]
	r.checkRequests(s)
	wantState := api.ReleaseSucceeded
	wantVersion := nextVersion
	wantStatus := "success"
	if r.row.rolledBackAt > 0 {
		wantState = api.ReleaseRolledBack
		wantVersion = firstVersion
		wantStatus = "failure"
		r.checkRollback(s, release)
	}
	if release.State != wantState || !regexp.MustCompile(r.row.message).MatchString(release.Message) {
		s.Errorf("the release is %s with %q, want %s with %q", release.State, release.Message, wantState, r.row.message)
	}
	if statuses := s.inbox.read(deployStatusesOf(r.module, r.commit)); !slices.Equal(statuses, []string{wantStatus}) {
		s.Errorf("statuses of the commit = %v, want one %s", statuses, wantStatus)
	}
	if got := r.servedVersions(); slices.ContainsFunc(got, func(version string) bool { return version != wantVersion }) {
		s.Errorf("the ingresses serve the versions %q, want %s", got, wantVersion)
	}
	return release
}

func (r *soakRun) checkRequests(s sites) {
	results := r.stop()
	s.Log(describeFailures(results))
	failures := failuresOf(results)
	if r.row.excuses != nil {
		failures = slices.DeleteFunc(failures, r.row.excuses)
	}
	if len(failures) > r.row.maxFailed {
		s.Errorf("%d requests failed without an excuse, want at most %d; the first is %+v", len(failures), r.row.maxFailed, failures[0])
	}
}

func (r *soakRun) checkRollback(s sites, release api.Release) {
	sent := slices.DeleteFunc(release.Steps, func(step api.ReleaseStep) bool { return step.Kind != api.StepReplica || step.Generation == 0 })
	if len(sent) != r.row.rolledBackAt {
		s.Errorf("the release has sent the steps %v, want %d replicas", sent, r.row.rolledBackAt)
	}
	var alerts []string
	for _, title := range s.inbox.read(alertsTopic) {
		if strings.HasPrefix(title, "🔴") && slices.Contains(strings.Fields(title), r.module) {
			alerts = append(alerts, s.inbox.read(title)...)
		}
	}
	if len(alerts) != 1 || !regexp.MustCompile(r.row.message).MatchString(alerts[0]) {
		s.Errorf("alerts = %q of %q, want one with %q", alerts, s.inbox.read(alertsTopic), r.row.message)
	}
}
