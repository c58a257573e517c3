package host_test

import (
	"context"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func (n *node) newJobRun(run string, arguments ...string) command.StartJobIn {
	job := n.appContainer("m/job", arguments...)
	job.Type = schema.TypeJob
	return command.StartJobIn{
		Run: run, Job: job, StartBy: time.Now().Add(time.Hour), Registry: n.nextDeclaration().Host.Config[schema.ConfigArtifactStore],
	}
}

// deliverJob sends a command to the job runner and returns the last status that it publishes.
func (n *node) deliverJob(kind command.Kind, payload any) (last command.JobStatus) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), testenv.Timeout)
	defer cancel()
	order := command.Order{Kind: kind.Name, Payload: encodeJSON(n.t, payload), Expires: time.Now().Add(time.Hour)}
	check(n.t, n.host.DeliverJob(ctx, order, func(_ context.Context, status command.JobStatus) error {
		last = status
		return nil
	}))
	return last
}

func (n *node) runJob(in command.StartJobIn, wantState string) command.JobStatus {
	n.t.Helper()
	status := n.deliverJob(command.StartJob, in)
	if status.State != wantState {
		n.t.Errorf("run %s = %s (%s), want %s; log:\n%.1000s", in.Run, status.State, status.Message, wantState, status.Log)
	}
	return status
}

// interruptJob abandons a run at a fault injection point, as a killed host would, and restarts the host.
func (n *node) interruptJob(in command.StartJobIn, point host.Point) {
	n.config.Fault = func(p host.Point) {
		if p == point {
			runtime.Goexit()
		}
	}
	n.restartHost()
	n.deliverJob(command.StartJob, in)
	n.config.Fault = nil
	n.restartHost()
}

// delayTimeoutUntilOutput keeps the host from enforcing the timeout of the next run until its log has size bytes.
func (n *node) delayTimeoutUntilOutput(in command.StartJobIn, size int) {
	wait := sync.OnceFunc(func() {
		testenv.Poll(testenv.Timeout, func() bool {
			logged := 0
			err := n.engine.Logs(n.t.Context(), engine.RunName(n.name, in.Job.ID, in.Run), time.Time{}, 0, func(_ time.Time, line string) {
				logged += len(line)
			})
			return err != nil || logged >= size
		})
	})
	n.config.Fault = func(p host.Point) {
		if p == "job-started" {
			wait()
		}
	}
	n.restartHost()
}

func TestJobSeesItsOwnReleaseOfFilesAndSecretsOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{"User": "web"})
		release := func(version string) command.StartJobIn {
			in := n.newJobRun("v"+version, "cat", "/config/version", "/config/secret", "/tree/version", "/key")
			source, digest := n.pushArchive(map[string]string{"version": version})
			in.Paths = []schema.Resource{
				{ID: "m/version", Type: schema.TypeFile, Path: "/etc/mesh/m/version", Content: &version},
				{ID: "m/secret.s", Type: schema.TypeFile, Path: "/etc/mesh/m/secret", Mode: "0400", Sealed: n.sealSecret("m", "s", "canary-"+version)},
				{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
			}
			in.Job.Mounts = []schema.Mount{{Source: "/etc/mesh/m", Target: "/config", ReadOnly: true}, {Source: "/srv/tree", Target: "/tree"}}
			in.Job.Files = []schema.ContainerFile{{Target: "/key", Content: new("${secret.key}")}}
			in.Job.Secrets = map[string]schema.Sealed{"secret.key": *n.sealSecret("m", "key", "canary-key")}
			return in
		}
		first := release("1")
		assertContains(t, "the log before any declaration", n.runJob(first, api.JobSucceeded).Log, "1[redacted]1[redacted]")
		assertEqual(t, "files with a secret", filesContaining(t, n.root, "canary"), nil)

		server := n.appContainer("m/server", "run")
		server.After = []string{"m/job", "m/version", "m/tree"}
		server.Mounts = append(slices.Clone(first.Job.Mounts), schema.Mount{Volume: "data", Target: "/state"})
		n.mustApply(append(first.Paths, first.Job, server)...)
		assertContains(t, "the log of the next release", n.runJob(release("2"), api.JobSucceeded).Log, "2[redacted]2[redacted]")

		write := n.newJobRun("write", "append", "/state/seed", "migrated", "/app", "0")
		write.Job.Mounts = server.Mounts[2:]
		n.runJob(write, api.JobSucceeded)
		assertEqual(t, "the server's files", n.execApp("m/server", "cat", "/config/version", "/state/seed"), "1seeded\nmigrated\n")
	})
}

func TestJobOutcomesOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		assertEqual(t, "exit code", n.runJob(n.newJobRun("fails", "exit", "255"), api.JobFailed).ExitCode, new(255))

		slow := n.newJobRun("slow", "wide", "300000") // exits with 0 when it is stopped
		slow.Job.Timeout = 2
		n.delayTimeoutUntilOutput(slow, 300000)
		status := n.runJob(slow, api.JobTimedOut)
		assertEqual(t, "log size", len(status.Log), command.MaxJobLog)
		assertEqual(t, "output size", int(status.Dropped)+len(status.Log), len("started [wide 300000]\n")+300001)

		missing := n.newJobRun("missing")
		missing.Job.Entrypoint = []string{"/none"}
		assertContains(t, "message", n.runJob(missing, api.JobFailed).Message, "/none")

		late := n.newJobRun("late", "exit", "0")
		late.StartBy = time.Now()
		assertContains(t, "message", n.runJob(late, api.JobFailed).Message, "not started")

		assertEqual(t, "state", n.deliverJob(command.StopJob, command.StopJobIn{Run: "overtaken"}).State, api.JobCancelled)
		n.runJob(n.newJobRun("overtaken", "exit", "0"), "")

		containers, err := n.engine.List(t.Context(), map[string]string{engine.LabelNode: n.name})
		check(t, err)
		assertEqual(t, "remaining containers", len(containers), 0)
	})
}

func TestJobIsNeverRepeatedAfterHostCrash(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.waits.JobStartGrace = 0 // no start is in progress at these points
	for _, c := range []struct{ point, state, work string }{
		{"created", api.JobSucceeded, "ran\n"},
		{"starting", api.JobUnknown, ""},
		{"started", api.JobSucceeded, "ran\n"},
		{"ended", api.JobSucceeded, "ran\n"},
	} {
		in := n.newJobRun(c.point, "append", "/data/"+c.point, "ran", "/app", "0")
		in.Paths = []schema.Resource{{ID: "m/data", Type: schema.TypeDirectory, Path: "/srv/data"}}
		in.Job.Mounts = []schema.Mount{{Source: "/srv/data", Target: "/data"}}
		n.interruptJob(in, host.Point("job-"+c.point))
		n.mustApply(in.Paths...) // must leave the container alone
		n.runJob(in, c.state)
		n.runJob(in, "")
		work, _ := os.ReadFile(n.layout.Path("/srv/data/" + c.point))
		assertEqual(t, "work after a crash when "+c.point, string(work), c.work)
	}
	lost := n.newJobRun("lost", "run")
	n.interruptJob(lost, "job-started")
	check(t, n.engine.Remove(t.Context(), engine.RunName(n.name, "m/job", "lost")))
	n.runJob(lost, api.JobUnknown)
}
