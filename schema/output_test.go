package schema

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

func TestSeparateOutputLeavesNoneInMessages(t *testing.T) {
	t.Parallel()
	current := map[string]json.RawMessage{InventoryFaults: []byte(`{"m/c": {"reason": "OutOfMemory"}}`)}
	for name, c := range map[string]struct {
		inventory                       map[string]json.RawMessage
		phase, message, cause           string
		wantMessage, wantReason, output string
	}{
		"current host":         {current, "failing", "ran out of memory; last output: APP\nAPP", "", "ran out of memory", FaultOutOfMemory, "APP\nAPP"},
		"current host, no log": {current, "failing", "ran out of memory", "", "ran out of memory", FaultOutOfMemory, ""},
		"marker in the output": {current, "failed", "exited; last output: APP; output: x", "", "exited", FaultOutOfMemory, "APP; output: x"},
		"second release": {
			nil, "running", "rolled back: exited; output: APP", "m/c: exited; output: APP", "rolled back: exited", "", "APP",
		},
		"first release":         {nil, "failing", "it ended; it wrote last: APP", "m/c: it ended; it wrote last: APP", "it ended", "", "APP"},
		"bare output":           {nil, "failing", "APP; output: x\nAPP", "", "process does not stay up, last exit code 3", FaultExited, "APP; output: x\nAPP"},
		"empty bare output":     {nil, "failing", "", "", "process does not stay up, last exit code 3", FaultExited, ""},
		"older failed check":    {nil, "failing", "TCP health check: refused", "", "TCP health check: refused", "", ""},
		"older failure, no log": {nil, "failing", "not healthy", "m/c: not healthy", "not healthy", "", ""},
	} {
		sent := Report{Cause: c.cause, Inventory: c.inventory, Resources: []ResourceStatus{{ID: "m/c", Phase: c.phase, Message: c.message, LastExit: new(3)}}}
		got := sent.SeparateOutput()
		fault := got.ModuleFault("m")
		if message := got.Resources[0].Message; message != c.wantMessage || fault.Reason != c.wantReason || fault.Output != c.output {
			t.Errorf("%s: message = %q with %+v, want %q with reason %q and output %q", name, message, fault, c.wantMessage, c.wantReason, c.output)
		}
		if strings.Contains(got.Cause, "APP") {
			t.Errorf("%s: cause = %q, want no output", name, got.Cause)
		}
		if again := got.SeparateOutput(); !reflect.DeepEqual(again, got) {
			t.Errorf("%s: second separation = %+v, want %+v", name, again, got)
		}
		if sent.Resources[0].Message != c.message {
			t.Errorf("%s: original message = %q, want it unchanged", name, sent.Resources[0].Message)
		}
	}
}

// A host reports a module's outcome early, before the resources have their messages.
func TestSeparateOutputOfModuleOutcome(t *testing.T) {
	t.Parallel()
	got := Report{Seen: 2, Inventory: map[string]json.RawMessage{
		InventoryModules: []byte(`{"m": {"outcome": "failed", "cause": "m/c: exited; output: APP", "fault": {"reason": "Exited"}}}`),
	}}.SeparateOutput()
	if _, cause := got.ModuleOutcome("m", 2); cause != "m/c: exited" || got.ModuleFault("m") != (Fault{Reason: FaultExited, Output: "APP"}) {
		t.Errorf("cause = %q with %+v, want the output only in the fault", cause, got.ModuleFault("m"))
	}
}
