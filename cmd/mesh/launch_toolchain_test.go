package main

import (
	"context"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
)

type node18 struct{ toolchain.Toolchain }

func (node18) Version(context.Context) (string, error) { return "node v18.20.4, npm 9.2.0", nil }

func TestLaunchPlanNamesTheVersionThatTheBuilderWillUse(t *testing.T) {
	p := newPipelineOn(newMesh(t), registrytest.Start(t))
	p.configureBuilder = func(b *builder.Builder) {
		b.Toolchains = map[string]toolchain.Toolchain{"node": node18{}, "python": &toolchain.Container{Image: "docker.io/library/python:3.11"}}
	}
	p.startBuilder("n1")
	reconciletest.Until(t, "the builder takes inspections", func() bool {
		_, err := api.SnapshotInspect.Do(t.Context(), p, api.InspectIn{Toolchain: "node"})
		return err == nil
	})
	for name, c := range map[string]struct{ file, text, want string }{
		"no version":     {"package.json", "{}", "Node 18.20.4 from the builder's toolchain-node"},
		"wide range":     {"package.json", `{"engines": {"node": ">=18"}}`, "Node 18.20.4 from the builder's toolchain-node"},
		"newer version":  {"package.json", `{"engines": {"node": "22"}}`, "Node 22 from package.json"},
		"official image": {"main.py", "", "Python 3.15"},
	} {
		t.Run(name, func(t *testing.T) {
			repo := testenv.Git(t)
			repo.Write("index.js", "")
			repo.Write(c.file, c.text)
			repo.Commit("first")
			for _, source := range []string{repo.Dir, repo.URL()} {
				got := p.run("launch", source, "--name", "shop", "--dry-run")
				if !strings.Contains(got.stdout, c.want) || strings.Contains(got.stderr, "toolchain") {
					t.Errorf("plan of %s = %s%s\nwant %q, and no note on the toolchain", source, got.stdout, got.stderr, c.want)
				}
			}
		})
	}
}
