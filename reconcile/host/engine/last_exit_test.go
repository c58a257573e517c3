package engine

import (
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/events"
)

func TestExitLogBlamesMemoryOnlyForTheRunThatWasKilled(t *testing.T) {
	t.Parallel()
	for sequence, want := range map[string]*Exit{
		"start oom die=137 start":             {Code: 137, OutOfMemory: true},
		"start die=137 oom start":             {Code: 137, OutOfMemory: true},
		"start die=137 start":                 {Code: 137},
		"start oom die=137 start die=1 start": {Code: 1},
		"start die=1 start oom":               {Code: 1},
		"start oom die=0 start":               {},
		"start die oom":                       nil,
		"start oom die=137 destroy":           nil,
	} {
		var log exitLog
		for event := range strings.FieldsSeq(sequence) {
			action, code, _ := strings.Cut(event, "=")
			log.record(events.Message{Action: events.Action(action), Actor: events.Actor{ID: "c", Attributes: map[string]string{"exitCode": code}}})
		}
		if got := log.last("c"); !reflect.DeepEqual(got, want) {
			t.Errorf("last exit after %s = %+v, want %+v", sequence, got, want)
		}
	}
}

// killedEngine has a container that started at the given time and exited with code 137. Its state shows no kill for memory.
func killedEngine(t *testing.T, started time.Time, serveEvents http.HandlerFunc) *Engine {
	t.Helper()
	return mockEngine(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/events") {
			serveEvents(w, r)
			return
		}
		fmt.Fprintf(w, `{"Id": "c", "State": {"Status": "exited", "ExitCode": 137, "StartedAt": %q}}`, started.Format(time.RFC3339Nano))
	})
}

func TestLateKillForMemoryCountsOnlyForItsRun(t *testing.T) {
	t.Parallel()
	started := time.Now().Add(-time.Minute)
	for name, c := range map[string]struct {
		event time.Time
		want  bool
	}{
		"this run":       {started.Add(time.Second), true},
		"an earlier run": {started.Add(-time.Second), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := killedEngine(t, started, func(w http.ResponseWriter, r *http.Request) {
				if since, _ := strconv.ParseFloat(r.FormValue("since"), 64); since < float64(c.event.Unix()) {
					fmt.Fprintln(w, `{"Action": "oom"}`)
				}
			})
			inspect := func() Container {
				found, err := e.Inspect(t.Context(), "c")
				if err != nil {
					t.Fatal(err)
				}
				return found
			}
			if got := e.WithExitCause(t.Context(), inspect()).LastExit.OutOfMemory; got != c.want {
				t.Errorf("OutOfMemory from the engine's events = %v, want %v", got, c.want)
			}
			e.exits.record(events.Message{Action: events.ActionOOM, Actor: events.Actor{ID: "c"}, TimeNano: c.event.UnixNano()})
			if got := inspect().LastExit.OutOfMemory; got != c.want {
				t.Errorf("OutOfMemory from the recorded events = %v, want %v", got, c.want)
			}
		})
	}
}

func TestWithExitCauseWaitsForAFutureEvent(t *testing.T) {
	t.Parallel()
	event := time.Now().Add(lateEventTimeout)
	e := killedEngine(t, time.Now(), func(w http.ResponseWriter, r *http.Request) {
		if until, _ := strconv.ParseFloat(r.FormValue("until"), 64); until >= float64(event.Unix()) {
			fmt.Fprintln(w, `{"Action": "oom"}`)
		}
	})
	c, err := e.Inspect(t.Context(), "c")
	if err != nil {
		t.Fatal(err)
	}
	if got := e.WithExitCause(t.Context(), c).LastExit; !got.OutOfMemory {
		t.Errorf("last exit = %+v, want a kill for memory", got)
	}
}
