package releases_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func (l *lab) isSoaking(id int64) bool {
	return slices.ContainsFunc(l.current(id).Steps, func(s api.ReleaseStep) bool { return strings.Contains(s.Message, "watching for") })
}

func failing(verdict errorrate.Verdict, errors int64) errorrate.Status {
	seen := errorrate.Counts{Requests: 100, Errors: errors}
	return errorrate.Status{Verdict: verdict, Seen: seen, Recent: seen, Previous: errorrate.Counts{Requests: 900}}
}

func withReleaseJob(m *schema.Manifest) {
	job := m.Resources[0]
	job.ID, job.Type, job.When = "migrate", schema.TypeJob, schema.WhenRelease
	m.Resources = append(m.Resources, job)
}

func TestHostsVerdictDecidesARelease(t *testing.T) {
	for name, c := range map[string]struct {
		next           errorrate.Status
		edits          []func(*schema.Manifest)
		soak           int
		state, message string
		versions       string
	}{
		"worse, long before the end of the soak": {
			next: failing(errorrate.Worse, 20), soak: 3600, state: api.ReleaseRolledBack, versions: "n1=1 n2=1 n3=1",
			message: "could not deploy blog on n1: 20 of 100 requests failed, against 0 of 900 with the previous version",
		},
		"as bad as before": {next: failing("", 30), soak: 1, state: api.ReleaseSucceeded, message: "90 of 300 requests failed"},
		"no traffic":       {soak: 1, state: api.ReleaseSucceeded, message: "no request was seen"},
		"no soak":          {next: failing(errorrate.Worse, 100), state: api.ReleaseSucceeded},
		"the previous version fails too": {
			next: failing(errorrate.Returned, 100), soak: 1, state: api.ReleaseSucceeded, message: "because the previous version fails too",
		},
		"both fail after a job": {
			next: failing(errorrate.Returned, 100), edits: []func(*schema.Manifest){withReleaseJob}, soak: 1, state: api.ReleaseFailed,
			message: "the new version still serves, because the previous one fails too since the release job",
		},
		"a job has broken the previous version": {
			next: errorrate.Status{Seen: errorrate.Counts{Requests: 4}, SinceJob: errorrate.Counts{Requests: 3, Errors: 3}}, soak: 1, state: api.ReleaseSucceeded,
			message: "9 of 21 requests failed; on n1, the previous version failed 3 requests after the release job",
		},
		"some fail with a volume": {next: failing(errorrate.Converted, 20), soak: 1, state: api.ReleaseSucceeded, message: "it may have converted its data"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newPushLab(t)
			l.reportErrors(map[string]errorrate.Status{"2": c.next})
			l.build("blog", "2", c.edits...)
			r := l.serve(l.firstPart(l.pushWith(api.PushIn{SoakSeconds: &c.soak}, "n1", "n2", "n3")[0]), c.state)
			if _, event := l.lastEvent("blog"); !strings.Contains(r.Message, c.message) || event["message"] != r.Message {
				t.Errorf("message = %q, event = %v, want both to contain %q", r.Message, event, c.message)
			}
			l.wantVersions("blog", cmp.Or(c.versions, "n1=2 n2=2 n3=2"))
			if c.state != api.ReleaseRolledBack {
				l.wantHeldBack("blog")
				return
			}
			l.wantHeldBack("blog", "RolledBack")
			l.wantLog("n1 blog=2, n1 blog=1")
			l.wantWarning(r, "mesh deploy blog --retry --soak 0")
		})
	}
}

func TestReleaseWaitsForTheVerdictOfTheLastReplica(t *testing.T) {
	l := newPushLab(t)
	onLastNode := func(status errorrate.Status) {
		l.reportErrors(map[string]errorrate.Status{"2": status})
		report := l.editReport
		l.editReport = func(r *schema.Report) {
			if r.Node == "n3" {
				report(r)
			}
		}
	}
	onLastNode(errorrate.Status{Soaking: true})
	l.build("blog", "2", func(m *schema.Manifest) { m.Soak = new(1) })
	id := l.deploy("blog")
	l.serveUntil("the last replica is watched", func() bool {
		return strings.Contains(l.current(id).Message, "on n3") && l.running["n3"]["blog/run"] == "2"
	})
	if first, last := l.lastPushed("n1").Trials["blog"], l.lastPushed("n3").Trials["blog"]; first.Seconds != 1 || last.Generation == 0 || last.Seconds != 0 {
		t.Errorf("trials = %+v on n1 and %+v on n3, want a soak only in the first", first, last)
	}
	onLastNode(failing(errorrate.Worse, 100))
	l.apply(l.lastPushed("n3"))
	l.serve(id, api.ReleaseRolledBack)
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
	if trials := l.lastPushed("n3").Trials; len(trials) > 0 {
		t.Errorf("trials of the rollback = %+v, want none", trials)
	}
}

func TestStaticSiteIsAskedButNotWatched(t *testing.T) {
	l := newPushLab(t)
	l.reportErrors(map[string]errorrate.Status{"2": {}})
	l.build("blog", "2", func(m *schema.Manifest) {
		m.Soak = new(60)
		_, image, _ := strings.Cut(m.Resources[0].Image, "@")
		for name, artifact := range m.Artifacts {
			artifact.Image = image
			artifact.Server = image
			m.Artifacts[name] = artifact
		}
	})
	r := l.serve(l.deploy("blog"), api.ReleaseSucceeded)
	if trial := l.lastPushed("n3").Trials["blog"]; !trial.AsksOnly || trial.Seconds != 0 {
		t.Errorf("trial = %+v, want one that only asks", trial)
	}
	if strings.Contains(r.Message, "request") {
		t.Errorf("message = %q, want no count of requests", r.Message)
	}
}

func TestOnlyALaterReportEndsTheSoakEvenAcrossARestart(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	id := l.start(api.ReleaseIn{Module: "blog", SoakSeconds: new(1)})
	l.serveUntil("the first replica soaks", func() bool { return l.isSoaking(id) })
	written := time.Now()
	l.Stop()
	l.Start()
	reconciletest.Until(t, "the controller asks for a report", func() bool { return strings.Contains(l.current(id).Steps[0].Message, "node's report") })
	l.editReport = func(r *schema.Report) { r.Agent.Clock = written.Add(-time.Second) } // it has waited in the broker
	l.apply(l.lastPushed("n1"))
	l.editReport = nil
	reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Behind: true})
	if sent := l.declaring("blog", "2"); len(sent) != 1 {
		t.Errorf("the version was sent to %v, want only n1 until it has reported", sent)
	}
	l.apply(l.lastPushed("n1"))
	l.serve(id, api.ReleaseSucceeded)
}

func TestFirstReplicaIsOneWithRequests(t *testing.T) {
	l := newPushLab(t)
	l.reportErrors(map[string]errorrate.Status{"1": failing("", 0)})
	l.apply(l.lastPushed("n3"))
	l.editReport = nil
	l.build("blog", "2")
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)
	l.wantLog("n3 blog=2, n2 blog=2, n1 blog=2")
}

func TestJobWithAVolumeStaysOnItsNodeDespiteRequestsElsewhere(t *testing.T) {
	l := newPushLab(t)
	l.reportErrors(map[string]errorrate.Status{"1": failing("", 0)})
	l.apply(l.lastPushed("n3"))
	l.editReport = nil
	l.build("blog", "2", func(m *schema.Manifest) {
		job := m.Resources[0]
		job.ID, job.Type, job.When = "migrate", schema.TypeJob, schema.WhenRelease
		job.Mounts = []schema.Mount{{Volume: "files", Target: "/files"}}
		m.Resources = append(m.Resources, job)
	})
	r := l.start(api.ReleaseIn{Module: "blog", NoBackup: true})
	l.serve(r, api.ReleaseSucceeded)
	if node := l.runs()[0].Node; node != "n1" {
		t.Errorf("the job ran on %s, want n1", node)
	}
}

func TestSomeReleasesHaveNoSoak(t *testing.T) {
	l := newPushLab(t)
	long := func(m *schema.Manifest) { m.Soak = new(3600) }
	l.build("wiki", "2", long, func(m *schema.Manifest) {
		built := m.Artifacts["server"]
		built.Server, built.Image = built.Digest, built.Digest
		m.Artifacts["server"] = built
	})
	l.serve(l.deploy("wiki"), api.ReleaseSucceeded)

	l.build("blog", "2", long)
	l.serve(l.start(api.ReleaseIn{Module: "blog", SoakSeconds: new(0)}), api.ReleaseSucceeded)
	l.build("blog", "3", func(m *schema.Manifest) {
		m.Soak = new(3600)
		m.Resources = []schema.Resource{{ID: "notes", Type: schema.TypeDirectory, Path: "/srv/blog"}}
	})
	l.serve(l.deploy("blog"), api.ReleaseSucceeded)

	l.reportErrors(map[string]errorrate.Status{"2": failing(errorrate.Worse, 100)})
	l.serve(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.assign("blog", "n4")
	l.serve(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseScale}), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=2 n2=2 n3=2 n4=2")
}
