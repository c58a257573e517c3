package host_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

var (
	dataMount = schema.Mount{Volume: "data", Target: "/data"}
	dataPart  = api.BackupPart{Kind: api.PartVolume, Name: "data"}
)

// runBackupCommand runs a command for a part of the module shop, with a repository on the node.
func (n *node) runBackupCommand(kind command.Kind, part api.BackupPart) command.BackupOut {
	n.t.Helper()
	in := command.BackupIn{
		Run: "run", Module: "shop", Point: "point", PauseSeconds: 60, Access: *n.sealSecret("shop", "access", "{}"), Parts: []command.BackupPart{{BackupPart: part}},
	}
	out, err := n.host.RunBackupCommand(n.t.Context(), command.Order{Kind: kind.Name, Payload: encodeJSON(n.t, in)})
	check(n.t, err)
	return out
}

// runOnDeployPoint is like runBackupCommand for the restore point of a numbered deploy.
func (n *node) runOnDeployPoint(kind command.Kind, deploy int, part api.BackupPart) command.BackupOut {
	n.t.Helper()
	in := command.BackupIn{
		Run: "run", Module: "shop", Point: strconv.Itoa(deploy), Routine: true, PauseSeconds: 60,
		Access: *n.sealSecret("shop", "access", "{}"), Parts: []command.BackupPart{{BackupPart: part, Path: part.Name}},
	}
	out, err := n.host.RunBackupCommand(n.t.Context(), command.Order{Kind: kind.Name, Payload: encodeJSON(n.t, in)})
	check(n.t, err)
	return out
}

// runOpenHost runs the node's present host with its monitors.
func (n *node) runOpenHost() (stop func()) {
	n.stopServe()
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	running.Go(func() { assertEqual(n.t, "error of Run", n.host.Run(ctx), nil) })
	check(n.t, host.WaitRunning(ctx, n.layout))
	return sync.OnceFunc(func() {
		cancel()
		running.Wait()
		n.restartHost()
	})
}

// banksContainer runs testdata/banks.sh with this machine's programs.
func (n *node) banksContainer() schema.Resource {
	script, err := os.ReadFile("testdata/banks.sh")
	check(n.t, err)
	r := n.appContainer("shop/banks", "serve")
	r.Image = n.pushOCILayout("modules/shop/banks", n.buildImageLayout(map[string]string{
		"app*": "#!/bin/sh\n" + string(script), "etc/passwd": "root:x:0:0::/:\nnobody:x:65534:65534::/:\n", "node": n.name,
	}))
	r.Mounts, r.Tmpfs = []schema.Mount{dataMount}, []string{"/tmp:mode=1777"}
	r.Mounts = append(r.Mounts, machinePrograms()...)
	r.User, r.Health = "0", &schema.Health{Exec: []string{"/app", "ready"}, Timeout: 30, Window: 120}
	return r
}

func TestLongBackupsOfBusyDatabasesAreConsistent(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	web, banks := s.server("1", "healthy"), s.banksContainer()
	web.Mounts = []schema.Mount{dataMount}
	run := func(args ...string) string {
		var out strings.Builder
		code, err := s.engine.Run(t.Context(), engine.Name(s.name, banks.ID), append([]string{"/app"}, args...), nil, &out, &out)
		if failed := err != nil || code != 0; failed {
			t.Errorf("%s: exit code %d, error %v: %s", args, code, err, &out)
		}
		return strings.Join(strings.Fields(out.String()), " ")
	}
	s.mustApply(s.with(web, banks)...)
	run("create")
	var backups []api.BackupPart
	func() {
		defer s.runOpenHost()()
		defer s.startLoad()()
		var writers sync.WaitGroup
		defer writers.Wait()
		defer run("stop")
		for _, bank := range []string{"wal", "journal", "postgres", "mariadb"} {
			writers.Go(func() { run("write", bank) })
		}
		for i := range 20 {
			out := s.runBackupCommand(command.BackupSave, dataPart)
			t.Logf("backup %d of %d MB paused the module for %d ms", i, out.Parts[0].Bytes>>20, out.PausedMillis)
			assertEqual(t, "cause of a live copy", out.Parts[0].Live, "")
			backups = append(backups, out.Parts[0])
		}
	}()
	for i, backup := range backups {
		s.mustApply(s.with()...)
		for _, kind := range []command.Kind{command.RestoreStage, command.RestoreSwap, command.RestoreCommit} {
			s.runBackupCommand(kind, backup)
		}
		s.mustApply(s.with(banks)...)
		assertEqual(t, "checks, accounts and imbalances of backup "+strconv.Itoa(i), run("check"), "ok ok ok OK OK"+strings.Repeat(" 10000 0", 4))
	}
}

func TestLongPauseFailsNoRequestAndNoHealthCheck(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	web := s.server("1", "healthy")
	web.Mounts, web.Health = []schema.Mount{dataMount}, &schema.Health{Path: "/up", Interval: 1, Timeout: 2, RestartAfter: 1}
	s.mustApply(s.with(web)...)
	before := s.inspectContainer(web.ID)
	defer s.runOpenHost()()
	defer s.startLoad()()
	check(t, s.host.DataMachine().WhilePaused(t.Context(), "shop", time.Minute, func(context.Context) error {
		assertEqual(t, "status", s.inspectContainer(web.ID).Status, "paused")
		time.Sleep(5 * time.Second) // the pause must span several health checks
		return nil
	}))
	assertEqual(t, "response", s.response(), "1")
	assertEqual(t, "message", s.resourceStatus(web.ID).Message, "")
	assertEqual(t, "start of the container", s.inspectContainer(web.ID).Started, before.Started)
}

// dieDuringPause stands for a host that is killed. Its arguments are the engine and the container.
func dieDuringPause(args ...string) error {
	e, err := engine.Open(args[0])
	if err != nil {
		return err
	}
	return e.WhilePaused(context.Background(), args[1:], time.Hour, func(context.Context) error { return syscall.Kill(os.Getpid(), syscall.SIGKILL) })
}

// Each case pauses a container of its own. After a short pause, Docker can report a container as paused once more, and refuses to
// pause it meanwhile.
func TestNothingStaysPausedOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.mustApply(n.appContainer("shop/killed", "idle"), n.appContainer("shop/hung", "idle"), n.appContainer("shop/checked", "idle"),
			n.appContainer("shop/orphan", "idle"))
		awaitResume := func(description string, before engine.Container) {
			eventually(t, description, func() bool {
				now, err := n.engineClient().ContainerInspect(t.Context(), before.ID, client.ContainerInspectOptions{})
				check(t, err)
				return now.Container.State.Status == "running" && now.Container.State.Pid == before.PID
			})
		}
		orphan := n.inspectContainer("shop/orphan")
		_, err := n.engineClient().ContainerPause(t.Context(), orphan.ID, client.ContainerPauseOptions{}) // as if the pauser had died too
		check(t, err)
		n.converge()
		awaitResume("the pass has resumed the container", orphan)

		killed := n.inspectContainer("shop/killed")
		output, err := testenv.Child(t, "dieDuringPause", n.config.Engine, killed.ID).CombinedOutput()
		assertEqual(t, "end of the host", fmt.Sprint(err, string(output)), "signal: killed")
		awaitResume("the container resumes after the host's death", killed)

		hung := n.inspectContainer("shop/hung")
		err = n.engine.WhilePaused(t.Context(), []string{hung.ID}, 100*time.Millisecond, func(context.Context) error {
			awaitResume("the container resumes although the host hangs", hung)
			return nil
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error after the limit = %v, want %v", err, context.DeadlineExceeded)
		}

		checked, checks := n.inspectContainer("shop/checked"), 0
		check(t, n.engine.RetryAfterPause(t.Context(), func() error {
			if checks++; checks > 1 {
				return nil
			}
			return n.engine.WhilePaused(t.Context(), []string{checked.ID}, time.Hour, func(context.Context) error { return errors.New("no response") })
		}))
		assertEqual(t, "status after a short pause", n.inspectContainer("shop/checked").Status, "running")
	})
}
