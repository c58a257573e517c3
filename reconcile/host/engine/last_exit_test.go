package engine

import (
	"reflect"
	"strings"
	"testing"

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
