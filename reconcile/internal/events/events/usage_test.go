package events

import "testing"

func TestUsageIsDeliveredOnlyIfSelected(t *testing.T) {
	if matchesEventType(nil, "usage.recorded") || !matchesEventType([]string{"usage.*"}, "usage.recorded") || !matchesEventType(nil, "node.silent") {
		t.Error("want usage.recorded to match a pattern but not an empty list, which matches other events")
	}
}
