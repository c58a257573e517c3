package main

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestLogSearchNamesReleasesAndMissingLines(t *testing.T) {
	t.Parallel()
	current := logResponse("n1", "")
	current.Result, _ = json.Marshal(command.LogsOut{Archived: true, Resources: []command.Log{
		{Resource: "app/web", Text: "a\nb\n", Cut: true, Times: &[]int64{1e9, 2e9}, Releases: &[]int64{3, 4}},
	}})
	o := scriptedController(t, respond(api.ResourceLogs, api.CommandsOut{Commands: []api.Command{current}}))
	o.run("logs", "app", "--since", "7d").wantExit(exitDone).wantStdout("v3 | a\nv4 | b\n").
		wantStderr("--until 1970-01-01T00:00:01Z")
	o.run("logs", "app", "--until", "1970-01-01T00:00:01Z", "-f").wantExit(exitUsage).wantStderr("cannot be combined")
	o.run("logs", "app", "--since", "yesterday").wantExit(exitUsage).wantStderr("expected a duration").wantStderr("a date such as")
	o.run("logs", "app", "--since", "-1h").wantExit(exitUsage).wantStderr("expected a duration")
}
