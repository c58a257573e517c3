package host_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func (n *node) searchLogs(in command.LogsIn) (text string) {
	n.t.Helper()
	out, err := n.host.ReadLogs(n.t.Context(), in)
	check(n.t, err)
	for _, log := range out.Resources {
		text += log.Text + log.Note
	}
	return text
}

func TestLongLogsOutliveContainersOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		search := func(pattern string) string {
			return n.searchLogs(command.LogsIn{Grep: pattern, Archive: &command.LogArchive{Module: "m", Resource: "c"}})
		}
		var want string
		for run := range 4 {
			password := fmt.Sprint("canary-", run)
			c := n.appContainer("m/c", "run", fmt.Sprint(run), password, strings.Repeat("\nmore", 40))
			c.Secrets = map[string]schema.Sealed{"secret.s": *n.sealSecret("m", "s", password)}
			n.mustApply(c)
			eventually(t, "the container has written", func() bool { return strings.HasSuffix(n.readLog("m/c", false).Text, "more]\n") })
			want += n.readLog("m/c", false).Text
			for range run {
				check(t, n.host.CopyLogs(t.Context()))
			}
		}
		n.restartHost()
		assertEqual(t, "all lines", search(""), want)
		assertEqual(t, "the first run", search("run 0"), "started [run 0 [redacted] \n")
		assertEqual(t, "a search for a secret", search("canary"), "")

		job := n.newJobRun("once", "exit", "0")
		n.interruptJob(job, "job-started")
		check(t, n.host.CopyLogs(t.Context()))
		n.runJob(job, api.JobSucceeded)
		check(t, n.host.CopyLogs(t.Context()))
		assertEqual(t, "all lines after a job", n.searchLogs(command.LogsIn{Archive: &command.LogArchive{Module: "m"}}), want)

		n.mustApply()
		assertEqual(t, "all lines without a container", search(""), want)
		n.mustApply()
		_, err := n.host.Prune(t.Context())
		check(t, err)
		if _, err := os.Stat(filepath.Join(n.layout.State, "log-archive", "m")); !os.IsNotExist(err) {
			t.Errorf("stat = %v, want the unassigned module's logs pruned", err)
		}
	})
}

func TestLongLatePruneKeepsTheLogsOfARelaunchedModule(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, testenv.Engine(t))
	deploy := func(version string) {
		n.mustApply(n.appContainer("m/c", version))
		eventually(t, "the container has written", func() bool { return strings.Contains(n.readLog("m/c", false).Text, version) })
	}
	deploy("removed")
	n.mustApply()
	removedAt := time.Now()
	deploy("relaunched")
	deploy("current")
	check(t, n.host.PruneModule(t.Context(), "m", removedAt))
	n.restartHost()
	assertEqual(t, "lines", n.searchLogs(command.LogsIn{Archive: &command.LogArchive{Module: "m"}}), "started [relaunched]\nstarted [current]\n")
}

func TestServiceLogSearchHidesReplacedSecrets(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	service := schema.Resource{ID: "m/s", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", "echo key canary-0; echo ready; exec sleep 1000"}}
	for version := range 3 {
		sealed := n.sealSecret("m", "s", fmt.Sprint("canary-", version))
		n.mustApply(schema.Resource{ID: "m/secret.s", Type: schema.TypeFile, Path: "/var/lib/mesh/m/s", Sealed: sealed}, service)
	}
	n.restartHost()
	eventually(t, "the service has written", func() bool { return strings.Contains(n.readLog("m/s", false).Text, "ready") })
	for pattern, want := range map[string]string{"^key": "key [redacted]\n", "canary": ""} {
		for _, cursor := range []string{"", "0"} {
			got := n.searchLogs(command.LogsIn{Resources: []string{"m/s"}, Tail: 1, Grep: pattern, Cursors: command.Cursors{"m/s": cursor}})
			assertEqual(t, "a search for "+pattern, got, want)
		}
	}
}
