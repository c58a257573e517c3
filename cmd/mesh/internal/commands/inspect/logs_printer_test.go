package inspect

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestFollowedLogsAreMergedWhileANodeIsDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out testenv.Buffer
		printer := newLogPrinter(&cli.App{Stdout: &out, Output: "json"}, 3, false)
		printer.addFirstResponse(logResponse("n1", "a\n", 1))
		printer.addFirstResponse(logResponse("n2", ""))
		time.Sleep(firstResponseHold)
		printer.addResponse(logResponse("n1", "c\n", 3), followHold)
		time.Sleep(followHold / 2)
		printer.addResponse(logResponse("n2", "b\nd\n", 2, 4), followHold)
		time.Sleep(followHold)
		synctest.Wait()
		const want = `{"node":"n1","resource":"app/web","text":"a","time":"1970-01-01T00:00:01Z"}
{"node":"n2","resource":"app/web","text":"b","time":"1970-01-01T00:00:02Z"}
{"node":"n1","resource":"app/web","text":"c","time":"1970-01-01T00:00:03Z"}
{"node":"n2","resource":"app/web","text":"d","time":"1970-01-01T00:00:04Z"}
`
		if got := out.String(); got != want {
			t.Errorf("output = %s, want %s", got, want)
		}
	})
}

// logResponse returns a node's response with the given lines, logged at the given Unix seconds.
func logResponse(node, text string, seconds ...int64) api.Command {
	log := command.Log{Resource: "app/web", Text: text, Cursor: "next"}
	for _, second := range seconds {
		log.Times = new(append(log.LineTimes(), second*int64(time.Second)))
	}
	result, _ := json.Marshal(command.LogsOut{Resources: []command.Log{log}})
	return api.Command{ID: node, Node: node, State: command.StateSucceeded, Ended: true, Result: result}
}
