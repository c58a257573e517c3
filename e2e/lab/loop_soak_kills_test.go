package lab

import (
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	// maxBadService is how long a bad version may serve despite a kill.
	maxBadService = 15 * time.Second
	// overlappingSoak is the good version's soak, in seconds. It lasts until the bad version has started, so that one kill hits both.
	overlappingSoak = 25
)

var soakKills = []struct {
	name string
	kill func(s sites, soaking []string)
}{
	{"host", sites.killHosts},
	{"controller", func(s sites, _ []string) { s.killController() }},
	{"broker", func(s sites, _ []string) { s.must(s.m1.Signal(s.Context(), "KILL", lab.Broker)) }},
}

func (s sites) killHosts(nodes []string) {
	for _, node := range slices.Compact(nodes) {
		s.killAndRestartHost(s.machine(node))
	}
}

func TestLongLoopEndsASoakDespiteAKill(t *testing.T) {
	s := newSites(t, "kills")
	s.writeFaultyImage()
	s.install(s.faultySite("sound", firstVersion, object{}), s.faultySite("unsound", firstVersion, object{}))
	for _, c := range soakKills {
		t.Run(c.name, func(t *testing.T) { s.in(t).killDuringSoaks(c.name, c.kill) })
	}
}

// killDuringSoaks releases a good and a bad version of two modules, and calls kill at the bad one's first response.
func (s sites) killDuringSoaks(version string, kill func(sites, []string)) {
	goodSite := s.faultySite("sound", version, object{})
	goodSite.soak = overlappingSoak
	badSite := s.faultySite("unsound", version, object{"FAULT": "post"})
	badSite.soak = defaultSoak
	s.writeSite(goodSite)
	s.writeSite(badSite)
	s.commitAll("Kill the " + version)
	s.runMesh("build", "--behind")
	good := s.newVisitors(goodSite.name, s.nodes)
	bad := s.newVisitors(badSite.name, s.nodes)
	good.add(twentyASecond(postForm))
	bad.start(twentyASecond(postForm))

	goodDeploy := s.startMeshCommand("deploy", good.module, "--no-build", "-y")
	firstGood := good.awaitVersion(version)
	badDeploy := s.startMeshCommand("deploy", bad.module, "--no-build", "-y")
	firstBad := bad.awaitVersion(version)
	if soaked := time.Since(firstGood.at); soaked > overlappingSoak*time.Second {
		s.Errorf("the good version has served for %s, want it still to soak", soaked)
	}
	killed := time.Now()
	kill(s, []string{firstBad.header.Get("Node"), firstGood.header.Get("Node")})
	s.Logf("the kill came %s after the bad version's first response, and took %s", killed.Sub(firstBad.at), time.Since(killed))

	s.assertDeployEnds(badDeploy, bad, 4, api.ReleaseRolledBack, firstVersion)
	s.assertDeployEnds(goodDeploy, good, 0, api.ReleaseSucceeded, version)
	s.Logf("both releases had ended %s after the kill", time.Since(killed))
	if results := good.stop(); len(failuresOf(results)) > 0 {
		s.Errorf("good version: %s, want none", describeFailures(results))
	}
	results := bad.stop()
	responses := resultsOf(version, results)
	served := responses[len(responses)-1].at.Sub(firstBad.at)
	s.Logf("the bad version served for %s; %s", served, describeFailures(results))
	if served > maxBadService || len(failuresOf(results)) != len(responses) {
		s.Errorf("the bad version served %d requests in %s, want at most %s and no other failure", len(responses), served, maxBadService)
	}
	s.waitNewReports() // the next releases need every node to be reachable
}

func (s sites) assertDeployEnds(deploy *backgroundCommand, v *visitors, wantCode int, wantState, wantVersion string) {
	s.Helper()
	code, lastLine := s.awaitExit(deploy)
	s.Logf("exit code %d: %s", code, lastLine)
	if code != wantCode {
		s.Errorf("exit code of the deploy of %s = %d, want %d", v.module, code, wantCode)
	}
	history := s.awaitHistory(v.module)
	if r := history[len(history)-1]; r.State != wantState {
		s.Errorf("the release of %s is %s with %q, want %s", v.module, r.State, r.Message, wantState)
	}
	if got := v.servedVersions(); slices.ContainsFunc(got, func(version string) bool { return version != wantVersion }) {
		s.Errorf("the ingresses serve the versions %q of %s, want %s", got, v.module, wantVersion)
	}
}
