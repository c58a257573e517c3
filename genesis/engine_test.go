package genesis

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestPreflightRefusesOptionsThatConflictWithTheEngine(t *testing.T) {
	t.Parallel()
	const socket = "unix:///nonexistent.sock"
	for name, c := range map[string]struct {
		in    Installer
		saved *host.Config
		want  string
	}{
		"containers":     {in: Installer{Engine: noengine.Name, Foundation: FoundationContainers}, want: "--foundation containers"},
		"toolchains":     {in: Installer{Engine: noengine.Name, Toolchains: []string{"node"}}, want: "--toolchains"},
		"restore":        {in: Installer{Engine: noengine.Name, steps: restoringSteps}, want: "a recovery needs"},
		"no checkout":    {in: Installer{Engine: noengine.Name}, want: "must be a checkout"},
		"removed engine": {in: Installer{Engine: noengine.Name}, saved: &host.Config{Engine: socket}, want: "uses the container engine"},
		"added too soon": {in: Installer{Engine: socket}, saved: &host.Config{}, want: "is unfinished"},
	} {
		t.Run(name, func(t *testing.T) {
			c.in.Dir = t.TempDir()
			if c.saved != nil {
				config := host.Config{Mesh: "lab", Node: "n1", Engine: c.saved.Engine, DeclarationKey: make([]byte, 32)}
				if err := host.SaveConfig(c.in.layout().Host().ConfigFile(), config); err != nil {
					t.Fatal(err)
				}
				if err := fsutil.WriteFile(c.in.layout().ServicesFile(), nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if check := preflightChecksNamed(t, &c.in, "engine")[0]; check.Level != Fail || !strings.Contains(check.Message, c.want) {
				t.Errorf("check = %+v, want a failure with %q", check, c.want)
			}
		})
	}
}

func TestCommandsThatReplaceContainersRefuseAMeshWithoutAnEngine(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]func(*Installer, context.Context) error{
		"upgrade":         (*Installer).Upgrade,
		"upgrade-servers": func(in *Installer, ctx context.Context) error { return in.UpgradeServers(ctx, ServerOptions{}) },
		"move":            (*Installer).Move,
		"plugin add":      func(in *Installer, ctx context.Context) error { return in.AddPlugin(ctx, "widgets") },
		"plugin remove":   func(in *Installer, ctx context.Context) error { return in.RemovePlugin(ctx, "widgets") },
	} {
		t.Run(name, func(t *testing.T) {
			in := &Installer{Dir: t.TempDir(), Source: ".."}
			if err := fsutil.WriteFile(in.layout().ServicesFile(), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := run(in, t.Context()); !errors.Is(err, installation.ErrNoEngine) {
				t.Errorf("error = %v, want %v", err, installation.ErrNoEngine)
			}
		})
	}
}
