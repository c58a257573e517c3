package engine

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
)

func TestKillExecWaitsForTheProcessToBeRecorded(t *testing.T) {
	t.Parallel()
	states := []string{
		`{"Running": false, "ExitCode": null, "Pid": 0}`,
		`{"Running": true, "ExitCode": null, "Pid": 0}`,
		`{"Running": false, "ExitCode": 0, "Pid": 7}`,
	}
	var calls atomic.Int32
	e := mockEngine(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, states[min(int(calls.Add(1)), len(states))-1])
	})
	if ended := e.killExec("exec", "container"); !ended || int(calls.Load()) != len(states) {
		t.Errorf("killExec = %t after %d inspections, want true after %d", ended, calls.Load(), len(states))
	}
}
