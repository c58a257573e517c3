package composefile

import (
	"fmt"
	"testing"
)

func TestServiceOverridesTheUpdatePolicy(t *testing.T) {
	t.Parallel()
	x, err := expandShop(t, tree{"compose.yaml": "services: {a: {build: .}, b: {image: b:1, x-mesh-update: automatic}}"}, "", `, "update": "on-request"`)
	must(t, err)
	if a, b := x.Module.Artifacts["a"].Update, x.Module.Artifacts["b"].Update; a != "on-request" || b != "automatic" {
		t.Errorf("policies = %q and %q, want on-request and automatic", a, b)
	}
	_, err = expandShop(t, tree{"compose.yaml": composeFileWithService("x-mesh-update: never")}, "", "")
	assertContains(t, fmt.Sprint(err), "compose.yaml:1: services.app.x-mesh-update", "on-request")
}
