package main

import (
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
)

func TestReadinessRequiresTheBuildConsumer(t *testing.T) {
	broker := bus.State{Publishing: true, Consuming: true}
	if text, err := checkReadiness(broker, ""); err == nil {
		t.Errorf("readiness before the worker starts = %q, want an error", text)
	}
	broker.Started = []string{bus.Builds}
	if _, err := checkReadiness(broker, ""); err != nil {
		t.Errorf("readiness with a consumer = %v, want nil", err)
	}
}
