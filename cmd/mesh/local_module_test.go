package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestCommandsDefaultToTheLocalModule(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"module.json": `{"name": "shop"}`, "src/main.go": "", "vendor/.git": "", "broken/module.json": `{"name": `,
	} {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	echo := func(words ...string) error {
		return &api.Error{Code: api.CodeConflict, Message: "received " + strings.Join(words, " ")}
	}
	o := scriptedController(t,
		respond(api.SystemStatus, api.Status{Mesh: "lab"}),
		respond(api.SnapshotShow, api.ModuleSnapshots{}),
		script(api.ReleaseList, func(_ context.Context, in api.ReleaseListIn) (out api.ReleaseListOut, _ error) {
			return out, echo(in.Module)
		}),
		script(api.ReleasePreview, func(_ context.Context, in api.ReleaseIn) (out api.ReleasePlan, _ error) {
			return out, echo(in.Module, in.Reason)
		}),
		script(api.OperationDeploy, func(_ context.Context, in api.DeployIn) (out api.Operation, _ error) {
			return out, echo(in.Module)
		}),
		script(api.ConfigChange, func(_ context.Context, in api.ConfigChangeIn) (out api.Config, _ error) {
			return out, echo(in.Module)
		}),
		script(api.DomainAdd, func(_ context.Context, in api.Domain) (out api.Domains, _ error) {
			return out, echo(in.Module, in.Host)
		}),
		script(api.BuildRequest, func(_ context.Context, in api.BuildRequestIn) (out api.BuildRequestOut, _ error) {
			return out, echo(in.Modules...)
		}),
	)
	const using = "using the module shop"
	for _, test := range []struct {
		dir, command, want string
		defaults           bool
	}{
		{".", "deploy", "received shop", true},
		{"src", "deploy", "received shop", true},
		{".", "build", "received shop", true},
		{".", "scale 0", "received shop scale to 0", true},
		{".", "history --module", "received shop", true},
		{".", "exec -- ls", "", true},
		{".", "port-forward 8080:80 9090:90", "", true},
		{".", "config set KEY=1 OTHER=2", "received shop", true},
		{".", "domain add www.example.org", "received shop www.example.org", true},
		{".", "config set blog KEY=1", "received blog", false},
		{".", "deploy blog", "received blog", false},
		{".", "status", "mesh lab", false},
		{".", "scale shop", "missing argument", false},
		{".", "scale web=2", "received shop scale to web=2", true},
		{".", "database drop -y", "missing argument", false},
		{".", "secret rm key -y", "missing argument", false},
		{".", "backup restore -y", "missing argument", false},
		{"vendor", "deploy", "missing argument", false},
		{"broken", "deploy", "mesh module check", false},
		{"broken", "deploy blog", "received blog", false},
	} {
		t.Chdir(filepath.Join(dir, test.dir))
		r := o.run(append([]string{"--timeout=2s"}, strings.Fields(test.command)...)...)
		if !strings.Contains(r.stdout+r.stderr, test.want) || strings.Contains(r.stderr, using) != test.defaults {
			t.Errorf("in %s, mesh %s prints %q, want %q and a default module: %t", test.dir, test.command, r.stdout+r.stderr, test.want, test.defaults)
		}
	}
}
