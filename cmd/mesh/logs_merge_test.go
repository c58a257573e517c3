package main

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/inspect"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// logResponse returns a node's response with the given lines, logged at the given Unix seconds.
func logResponse(node, text string, seconds ...int64) api.Command {
	log := command.Log{Resource: "app/web", Text: text, Cursor: "next"}
	for _, second := range seconds {
		log.Times = new(append(log.LineTimes(), second*int64(time.Second)))
	}
	result, _ := json.Marshal(command.LogsOut{Resources: []command.Log{log}})
	return api.Command{ID: node, Node: node, State: command.StateSucceeded, Ended: true, Result: result}
}

func TestLogsAreMergedByTime(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.ResourceLogs, api.CommandsOut{Commands: []api.Command{
		logResponse("n1", "a\nc\n", 1, 3), logResponse("n2", "b\n", 2), logResponse("old", "undated\n"),
	}}))
	const want = `-                        old app/web | undated
1970-01-01T00:00:01.000Z n1 app/web | a
1970-01-01T00:00:02.000Z n2 app/web | b
1970-01-01T00:00:03.000Z n1 app/web | c
`
	if got := o.run("logs", "app", "--timestamps").wantExit(exitDone); got.stdout != want {
		t.Errorf("output = %q, want %q", got.stdout, want)
	}
	if out := decodeOutput[inspect.LogsOutput](o.run("logs", "app", "-o", "json")); len(out.Commands) != 3 || len(out.Lines) != 4 || out.Lines[2].Text != "b" {
		t.Errorf("JSON output = %+v, want three commands and four merged lines", out)
	}
}

func TestLogsDoNotWaitForADisconnectedNode(t *testing.T) {
	t.Parallel()
	dead := api.Command{ID: "n2", Node: "n2", State: command.StatePending, Note: "its host is not connected"}
	o := scriptedController(t, respond(api.ResourceLogs, api.CommandsOut{Commands: []api.Command{logResponse("n1", "a\n", 1), dead}}))
	o.run("logs", "app").wantExit(exitTimeout).wantStdout("n1 app/web | a\n").wantStderr("its host is not connected", "timed out waiting for n2")
}

func TestFollowingEndsWhenTheModuleHasLeftEveryNode(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, script(api.ResourceLogs, func(_ context.Context, in api.ResourceLogsIn) (api.CommandsOut, error) {
		if in.Node != "" {
			return api.CommandsOut{}, &api.Error{Code: api.CodeNotFound, Message: "module app is not deployed on node " + in.Node}
		}
		return api.CommandsOut{Commands: []api.Command{logResponse("n1", "a\n", 1), logResponse("n2", "b\n", 2)}}, nil
	}))
	o.run("logs", "app", "-f").wantExit(exitFailed).wantStdout("| a\n", "| b\n").wantStderr("on node n1", "on node n2")
}

func TestPreviousLogsCannotBeFollowed(t *testing.T) {
	t.Parallel()
	scriptedController(t).run("logs", "app", "--previous", "-f").wantExit(exitUsage).wantStderr("cannot be combined")
}

func TestFollowedBuildLogPrintsJSONLines(t *testing.T) {
	t.Parallel()
	built := api.Build{ID: "b1", State: "built", Ended: time.Unix(1, 0)}
	o := scriptedController(t,
		script(api.BuildShow, func(_ context.Context, in api.BuildShowIn) (api.BuildShowOut, error) {
			if in.Open {
				return api.BuildShowOut{Build: api.Build{ID: "b1", State: "running"}}, nil
			}
			return api.BuildShowOut{Build: built}, nil
		}),
		respond(api.BuildWatch, api.BuildWatchOut{Builds: []api.Build{built}, Progress: []schema.Progress{{ID: "b1"}, {ID: "b1", Line: `say "hi"`}}}))
	first, last, _ := strings.Cut(o.run("builds", "logs", "-f", "app", "-o", "json", "--timeout", "1m").wantExit(exitDone).stdout, "\n")
	var shown api.BuildShowOut
	if err := json.Unmarshal([]byte(last), &shown); err != nil || shown.Build.State != "built" || first != `{"build":"b1","text":"say \"hi\""}` {
		t.Errorf("output = %s then %s (%v), want the line and then the finished build", first, last, err)
	}
}
