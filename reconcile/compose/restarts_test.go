package compose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestPlanListsInterruptions(t *testing.T) {
	t.Parallel()
	const env, conf, www, app, daemon = 0, 1, 2, 3, 4
	declare := func() *schema.Declaration {
		d := Empty("n1")
		d.Resources = []schema.Resource{
			{ID: "m/env", Type: schema.TypeFile, Path: "/app.env", Content: new("A=1")},
			{ID: "m/conf", Type: schema.TypeFile, Path: "/etc/m/app.conf", Content: new("v1")},
			{ID: "m/www", Type: schema.TypeArchive, Path: "/www", Digest: "1"},
			{ID: "m/app", Type: schema.TypeContainer, EnvFiles: []string{"/app.env"}, Mounts: []schema.Mount{
				{Source: "/etc/m/"}, {Source: "/www/public"}, {Volume: "data"},
			}},
			{ID: "m/daemon", Type: schema.TypeService, Exec: "/www/bin/d", RestartOn: []string{"m/conf"}},
		}
		return &d
	}
	type resources = []schema.Resource
	for name, test := range map[string]struct {
		change     func(resources)
		interrupts string
		warns      bool
	}{
		"env file":            {func(r resources) { r[env].Content = new("canary") }, "restart m/app", false},
		"mode of an env file": {func(r resources) { r[env].Mode = "0600" }, "", false},
		"archive":             {func(r resources) { r[www].Digest = "2" }, "restart m/app, restart m/daemon", false},
		"mounted file":        {func(r resources) { r[conf].Content = new("canary") }, "restart m/daemon", true},
		"file and container":  {func(r resources) { r[conf].Content, r[app].User = new("v2"), "1" }, "recreate m/app, restart m/daemon", false},
		"health":              {func(r resources) { r[app].Health = &schema.Health{TCP: ":80"} }, "", false},
		"service":             {func(r resources) { r[daemon].User = "1" }, "update m/daemon", false},
		"rename":              {func(r resources) { r[app].ID = "m/web" }, "remove m/app", false},
		"files":               {func(r resources) { r[app].Files = []schema.ContainerFile{{Target: "/f", Content: new("canary")}} }, "recreate m/app", false},
		"secret":              {func(r resources) { r[app].Secrets = map[string]schema.Sealed{"secret.key": {Info: "canary"}} }, "recreate m/app", false},
	} {
		before, after := declare(), declare()
		test.change(after.Resources)
		var interrupts []string
		for _, change := range Diff(before, after) {
			if change.Interrupts {
				interrupts = append(interrupts, change.Action+" "+change.Resource)
			}
			if strings.Contains(change.Detail, "canary") {
				t.Errorf("%s: detail = %q, want no content", name, change.Detail)
			}
		}
		if got := strings.Join(interrupts, ", "); got != test.interrupts {
			t.Errorf("%s: interrupts = %q, want %q", name, got, test.interrupts)
		}
		warnings := fmt.Sprint(UnseenFileChanges(before, after))
		if got := strings.Contains(warnings, "m/app will not be restarted") && strings.Contains(warnings, `"files"`); got != test.warns {
			t.Errorf("%s: warnings = %s, want a warning: %t", name, warnings, test.warns)
		}
	}
}
