package schema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// outputMarkers separate a host's message from the application output that follows it. Hosts send output in this form
// because released controllers display only messages. The first release wrote the last two.
var outputMarkers = []string{"; output: ", "; last output: ", "; it wrote: ", "; it wrote last: "}

// CutOutput splits a host's message, or a text that quotes one, where the application's output starts.
func CutOutput(text string) (message, output string) {
	message = text
	for _, marker := range outputMarkers {
		if i := strings.Index(message, marker); i >= 0 {
			message, output = text[:i], text[i+len(marker):]
		}
	}
	return message, output
}

// JoinOutput appends an application's output, if there is any, to a message. [CutOutput] reverses it.
func JoinOutput(message, output string) string {
	if output == "" {
		return message
	}
	return message + outputMarkers[0] + output
}

// SeparateOutput returns the report with all application output moved from its messages to [Fault.Output]. The messages
// are then safe to copy to releases, events and errors, which need no permission for logs. It is idempotent.
func (r Report) SeparateOutput() Report {
	modulesFail := bytes.Contains(r.Inventory[InventoryModules], []byte(`"cause"`))
	hasMessage := func(s ResourceStatus) bool { return s.Message != "" || s.Failing() }
	if r.Cause == "" && !modulesFail && !slices.ContainsFunc(r.Resources, hasMessage) {
		return r
	}
	out, faults, failures := r, map[string]Fault{}, r.Failures()
	out.Resources, out.Inventory = slices.Clone(r.Resources), map[string]json.RawMessage{}
	maps.Copy(out.Inventory, r.Inventory)
	maps.Copy(faults, r.Faults())
	move := func(id, text string) string {
		message, output := CutOutput(text)
		if fault := faults[id]; output != "" && fault.Output == "" && id != "" {
			fault.Output = output
			faults[id] = fault
		}
		return message
	}
	for i, status := range r.Resources {
		if r.hasBareOutput(status, failures) {
			faults[status.ID] = Fault{Reason: FaultExited, ExitCode: status.LastExit, Output: status.Message}
			status.Message = "process does not stay up"
			if status.LastExit != nil {
				status.Message += fmt.Sprintf(", last exit code %d", *status.LastExit)
			}
		}
		out.Resources[i].Message = move(status.ID, status.Message)
	}
	out.Cause = move(failures.Resource, r.Cause)
	out.Inventory[InventoryFaults], _ = json.Marshal(faults) // these types always marshal
	if modulesFail {
		statuses := r.moduleStatuses()
		for module, status := range statuses {
			cause, output := CutOutput(status.Cause)
			status.Cause, status.Fault.Output = cause, cmp.Or(output, status.Fault.Output)
			statuses[module] = status
		}
		out.Inventory[InventoryModules], _ = json.Marshal(statuses)
	}
	return out
}

// hasBareOutput reports whether a message may be nothing but the end of a log, which is how hosts without
// [InventoryFaults] describe a crash. A message that is not recognisably the host's own counts as output.
func (r Report) hasBareOutput(status ResourceStatus, failures Failures) bool {
	if r.Inventory[InventoryFaults] != nil || status.Phase != "failing" || failures.IsRolledBack(status.ID) {
		return false
	}
	_, output := CutOutput(status.Message)
	failedUpdate := r.Cause == status.ID+": "+status.Message || (r.Cause != "" && output != "")
	failedCheck := strings.HasPrefix(strings.TrimPrefix(status.Message, "TCP "), "health check: ") && !strings.Contains(status.Message, "\n")
	return !failedUpdate && !failedCheck
}
