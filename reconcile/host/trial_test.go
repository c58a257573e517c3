package host_test

import (
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

const twentyASecond = 50 * time.Millisecond

var firstReplica = schema.Trial{Seconds: 10}

func withDataVolume(r *schema.Resource) {
	r.Mounts = []schema.Mount{{Volume: "shop-data", Target: "/data"}}
}

func wantAtMost(t *testing.T, failed, limit int64) {
	t.Helper()
	if failed > limit {
		t.Errorf("%d visitors' requests failed, want at most %d", failed, limit)
	}
}

func TestLongTrialTakesBackBrokenPagesUnseen(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*schema.Resource){"beside the old version": nil, "with a volume": withDataVolume} {
		for fault, answer := range map[string]string{"500": "500", "hang": "no answer", "cut": "200 with a body that is cut off", "404": "404"} {
			t.Run(fault+" "+name, func(t *testing.T) {
				t.Parallel()
				s := newTrialSite(t, edit)
				for _, hasTraffic := range []bool{false, true} {
					stop := func() int64 { return 0 }
					if hasTraffic {
						stop = s.visitors(twentyASecond, getHome)
					}
					next := s.version(fmt.Sprint("new ", hasTraffic), fault)
					next.Health.Window = 4
					s.release(firstReplica, next)
					r := s.wantResult("old", "")
					assertContains(t, "cause", r.cause, "GET shop.example.org/ still gives "+answer+", against 200 from the previous version")
					wantAtMost(t, stop(), 0)
				}
			})
		}
	}
}

func TestLongTrialTakesBackWhatOnlyVisitorsSee(t *testing.T) {
	t.Parallel()
	withH2C := func(r *schema.Resource) { r.Routes[0].Protocol = schema.ProtocolH2C }
	for name, c := range map[string]struct {
		fault    string
		edit     func(*schema.Resource)
		trial    schema.Trial
		visit    visit
		interval time.Duration
		limit    int64
	}{
		"POST":                  {"post", nil, firstReplica, postForm, twentyASecond, 100},
		"POST on a quiet site":  {"post", nil, firstReplica, postForm, 2 * time.Second, 15},
		"POST with a volume":    {"post", withDataVolume, firstReplica, postForm, twentyASecond, 100},
		"POST on the last node": {"post", nil, schema.Trial{}, postForm, twentyASecond, 100},
		"gRPC":                  {"grpc", withH2C, firstReplica, callGRPC, twentyASecond, 100},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTrialSite(t, c.edit)
			stop := s.visitors(c.interval, c.visit)
			if c.edit == nil {
				defer s.openStream()()
			}
			before := s.inspectContainer(siteServer)
			released := time.Now()
			s.release(c.trial, s.version("new", c.fault))
			var held int64 // while the container is replaced; they all reach the new version at once
			if len(s.version("new", c.fault).Mounts) > 0 {
				s.awaitSoak()
				held = int64(time.Since(released) / c.interval)
			}
			assertContains(t, "cause", s.wantResult("old", errorrate.Worse).cause, "requests failed, against 0 of")
			wantAtMost(t, stop()-held, c.limit)
			if c.edit == nil {
				assertEqual(t, "start of the old container", s.inspectContainer(siteServer).Started, before.Started)
			}
		})
	}
}

func TestLongTrialKeepsAGoodVersion(t *testing.T) {
	t.Parallel()
	site := []visit{getHome}
	for i := range 9 {
		site = append(site, visit{http.MethodGet, fmt.Sprint("/page/", i)}, visit{http.MethodGet, fmt.Sprint("/assets/", i)})
	}
	for name, c := range map[string]struct {
		fault  string
		visits []visit
		limit  int64
	}{
		"500 for its first five seconds":       {"warm-up", []visit{getHome}, 0},
		"a page and all assets have new names": {"renamed", site, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTrialSite(t, nil)
			stop := s.visitors(twentyASecond, c.visits...)
			s.release(firstReplica, s.version("new", c.fault))
			if r := s.wantResult("new", ""); r.Seen.Requests == 0 || r.Seen.Failed() > 0 {
				t.Errorf("seen = %+v, want requests and no failure", r.Seen)
			}
			wantAtMost(t, stop(), c.limit)
			s.assertSettledAt("new")
		})
	}
}

func TestLongTrialOutlastsAFailingDependency(t *testing.T) {
	t.Parallel()
	for name, v := range map[string]visit{"for pages": getHome, "for writes": postForm} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTrialSite(t, nil)
			stop := s.visitors(twentyASecond, v)
			old := s.inspectContainer(siteServer).Address
			s.release(firstReplica, s.version("new", ""))
			s.awaitSoak()
			next := s.inspectContainer(siteServer).Address
			s.failShare(20, old, next)
			time.Sleep(5 * time.Second) // the length of the outage
			s.failShare(0, old, next)
			s.wantResult("new", errorrate.Shared)
			wantAtMost(t, stop(), 120)
		})
	}
}

func TestLongTrialIgnoresAPageThatFailsInBothVersions(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	stop := s.visitors(twentyASecond, getHome)
	s.release(firstReplica, s.version("new", ""))
	s.awaitSoak()
	s.visitors(200*time.Millisecond, visit{http.MethodGet, "/broken"})
	s.wantResult("new", errorrate.Shared)
	wantAtMost(t, stop(), 0)
}

func TestLongTrialThatOnlyAsksHasNoSoak(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	s.visitors(twentyASecond, getHome)
	s.release(schema.Trial{AsksOnly: true}, s.version("new", ""))
	assertEqual(t, "watched requests", s.wantResult("new", "").Seen, errorrate.Counts{})
}

func TestLongTrialKeepsAPartialFix(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	s.visitors(twentyASecond, getHome)
	time.Sleep(10 * time.Second) // good requests, with which the fix must not be compared
	s.failShare(18, s.inspectContainer(siteServer).Address)
	time.Sleep(4 * time.Second) // the failures that the fix is compared with
	s.release(firstReplica, s.version("new", "45%"))
	if r := s.wantResult("new", errorrate.Shared); !r.Previous.MostFail() {
		t.Errorf("previous = %+v, want the last seconds", r.Previous)
	}
}

func TestLongTrialReturnsToTheNewVersionAfterAJob(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	s.visitors(twentyASecond, postForm)
	time.Sleep(3 * time.Second) // requests before the job
	s.failShare(20, s.inspectContainer(siteServer).Address)
	time.Sleep(time.Second) // failures since the job
	s.release(schema.Trial{Seconds: 10, JobSeconds: 1}, s.version("new", "post warm-up"))
	if r := s.awaitResult(); r.outcome != host.OutcomeApplied || r.Verdict == errorrate.Worse || r.Verdict == errorrate.Returned {
		t.Errorf("result = %+v, want the new version to stay", r)
	} else if r.SinceJob.Errors == 0 {
		t.Errorf("requests since the job = %+v, want the old version's failures", r.SinceJob)
	}
	s.assertSettledAt("new")
}

func TestLongTrialRestartsTheNewVersionIfTheOldOneFailsToo(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, func(r *schema.Resource) {
		withDataVolume(r)
		r.Env["MARKER"] = "/data/broken"
	})
	s.visitors(twentyASecond, postForm)
	s.release(firstReplica, s.version("new", ""))
	s.awaitSoak()
	s.execApp(siteServer, "write", "/data/broken=1")
	for _, version := range []string{"old", "new"} {
		eventually(t, "the "+version+" version runs again", func() bool { return s.servedVersion() == version })
		assertEqual(t, "soaking", s.result().Soaking, true)
	}
	s.execApp(siteServer, "write", "/data/broken=0")
	s.wantResult("new", errorrate.Shared)
}

func TestLongTrialSurvivesARestartOfTheHost(t *testing.T) {
	t.Parallel()
	for fault, version := range map[string]string{"post": "old", "": "new"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			s := newTrialSite(t, nil)
			stop := s.visitors(twentyASecond, postForm)
			s.release(firstReplica, s.version("new", fault))
			s.awaitSoak()
			s.stopHost()
			s.stopHost = s.runOpenHost()
			s.wantResult(version, map[string]errorrate.Verdict{"old": errorrate.Worse}[version])
			wantAtMost(t, stop(), 300)
			s.assertSettledAt(version)
		})
	}
}

func TestLongTrialFollowsARenamedContainer(t *testing.T) {
	t.Parallel()
	for fault, verdict := range map[string]errorrate.Verdict{"500": "", "post": errorrate.Worse} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			s := newTrialSite(t, nil)
			stop := s.visitors(twentyASecond, postForm)
			next := s.version("new", fault)
			next.ID = "shop/web"
			next.Health.Window = 4
			s.release(firstReplica, next)
			s.wantResult("old", verdict)
			wantAtMost(t, stop(), map[string]int64{"post": 100}[fault])
			s.assertSettledAt("old")
		})
	}
}

func TestLongRollbackDuringASoakIsASwitch(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	stop := s.visitors(twentyASecond, getHome)
	before := s.inspectContainer(siteServer)
	s.release(schema.Trial{Seconds: 3600}, s.version("new", ""))
	s.awaitSoak()
	s.deploy(s.with(s.version("old", ""))...)
	s.awaitModuleOutcome("shop", host.OutcomeApplied)
	assertEqual(t, "start of the old container", s.inspectContainer(siteServer).Started, before.Started)
	wantAtMost(t, stop(), 0)
	s.assertSettledAt("old")
}

func TestLongTrialOfAFirstRelease(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	remove := func() {
		s.deploy(s.with()...)
		eventually(t, "the module is gone", func() bool { return s.host.Report(t.Context()).Applied == s.gen })
	}
	remove()
	undeclared := s.version("new", "500")
	undeclared.Health = &schema.Health{Window: 3}
	s.release(firstReplica, undeclared)
	r := s.awaitResult()
	assertEqual(t, "outcome", r.outcome, host.OutcomeFailed)
	assertContains(t, "cause", r.cause, "GET shop.example.org/ still gives 500")

	remove()
	s.release(firstReplica, s.version("new", "500"))
	s.awaitSoak()
	s.visitors(twentyASecond, getHome)
	assertEqual(t, "verdict with a declared health check", s.awaitResult().Verdict, errorrate.Worse)
}

func TestLongTrialNamesAVisitorsPageOnlyInTheOutput(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	stop := s.visitors(twentyASecond, visit{http.MethodGet, "/page/0"})
	next := s.version("new", "one page")
	next.Health.Window = 3
	s.release(firstReplica, next)
	r := s.wantResult("old", "")
	assertContains(t, "cause", r.cause, "a page that visitors request still gives 500")
	assertContains(t, "output", r.fault.Output, "GET shop.example.org/page/0: 500")
	wantAtMost(t, stop(), 0)
}

func TestLongTrialWaitsForASlowPreviousVersion(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	s.deploy(s.with(s.version("old", "slow"))...)
	s.awaitResult()
	broken := s.version("new", "500")
	broken.Health.Window = 1
	s.release(schema.Trial{}, broken)
	assertContains(t, "cause", s.wantResult("old", "").cause, "gives 500, against 200")

	asSlow := s.version("new", "slow")
	asSlow.Health.Window = 4
	s.release(schema.Trial{}, asSlow)
	s.wantResult("new", "")
}

func TestLongSlowPreviousVersionExcusesNoFailureInTheSoak(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	s.deploy(s.with(s.version("old", "slow"))...)
	s.awaitResult()
	assertEqual(t, "the slow page works", s.send(getHome, net.IPv4(127, 0, 0, 2)), true)
	s.visitors(twentyASecond, getHome)
	s.release(firstReplica, s.version("new", ""))
	s.awaitSoak()
	s.failShare(20, s.inspectContainer(siteServer).Address)
	s.wantResult("old", errorrate.Worse)
}

func TestLongSoakOutlastsTheWaitOfASlowRoute(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, nil)
	s.deploy(s.with(s.version("old", "slow post"))...)
	s.awaitResult()
	assertEqual(t, "the slow request works", s.send(postForm, net.IPv4(127, 0, 0, 2)), true)
	s.visitors(200*time.Millisecond, postForm)
	s.release(firstReplica, s.version("new", "hanging post"))
	s.wantResult("old", errorrate.Worse)
}

func TestLongTrialOfASlowSiteEndsWhileVisitorsAreHeld(t *testing.T) {
	t.Parallel()
	s := newTrialSite(t, func(r *schema.Resource) {
		withDataVolume(r)
		r.Health.Window = 0
	})
	s.deploy(s.with(s.version("old", "slow"))...)
	s.awaitResult()
	stop := s.visitors(200*time.Millisecond, getHome)
	s.release(firstReplica, s.version("new", "hang"))
	assertContains(t, "cause", s.wantResult("old", "").cause, "still gives no answer")
	wantAtMost(t, stop(), 0)
}

func TestLongTrialEndsWhileVisitorsAreHeld(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ fault, healthPath, cause string }{
		"a page fails":       {"500", "/up", "still gives 500"},
		"a page hangs":       {"hang", "/up", "still gives no answer"},
		"the check gets 500": {"500", "/", "not healthy for 15s while visitors wait"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTrialSite(t, func(r *schema.Resource) {
				withDataVolume(r)
				r.Health = &schema.Health{Path: c.healthPath}
			})
			stop := s.visitors(twentyASecond, getHome)
			s.release(firstReplica, s.version("new", c.fault))
			assertContains(t, "cause", s.wantResult("old", "").cause, c.cause)
			wantAtMost(t, stop(), 0)
		})
	}
}
