package builder_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestBuildNamesAnArgThatMissesItsVariable(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	job := newImageBuildJob(t, `"args": {"GIVEN": "yes"}`,
		"ARG GLOBAL\n"+fromBusybox+"ARG API_BASE=unset GIVEN UNSET PUBLIC_NAME\nRUN echo $API_BASE $GIVEN >/page\n")
	result := r.mustBuild(r.withSealedAccess(job, schema.BuildAccess{ConfigNames: []string{"API_BASE", "GIVEN", "GLOBAL", "OTHER", "PUBLIC_NAME"}}))
	r.pullImage(result).assertFiles(t, map[string]string{"page": "unset yes"})
	assertContains(t, "log", result.Log, `add "args": {"API_BASE": "VALUE"}`, `add "build-variables": []`)
	for name, want := range map[string]bool{"API_BASE": true, "GLOBAL": true, "PUBLIC_NAME": true, "GIVEN": false, "UNSET": false, "OTHER": false} {
		t.Run(name, func(t *testing.T) {
			if got := strings.Contains(result.Log, "warning: ARG "+name); got != want {
				t.Errorf("warned = %t, want %t", got, want)
			}
		})
	}
}
