package serverupgrade

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	ocilayout "github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/genesis/internal/convert"
	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

const old, next, transition = "local.mesh/postgres:15", "local.mesh/postgres:17", "local.mesh/postgres:15-to-17"

// simulatedMesh runs postgres on two nodes, with a real registry. It fails the test if an image is deployed that cannot read a node's data.
type simulatedMesh struct {
	*testing.T
	Upgrader
	built, deployed string
	nodes           map[string]convert.Status
	failing         string // the node whose conversion fails
	activity        string // is reported once
	changed         func() // is called after each build, deploy and conversion
}

func newMesh(t *testing.T) *simulatedMesh {
	t.Parallel()
	m := &simulatedMesh{T: t, deployed: old, nodes: map[string]convert.Status{"n1": {Version: "15"}, "n2": {Version: "15"}}, changed: func() {}}
	m.Upgrader = Upgrader{Mesh: m, Registry: registrytest.Start(t).Client(t), Layout: layout.Layout{Dir: t.TempDir()}, Program: os.DevNull, Out: io.Discard}
	m.must(os.MkdirAll(m.Layout.TempDir(), 0o700))
	for _, name := range []string{old, next} {
		m.must(images.Importer{Layout: m.Layout, Out: io.Discard}.Import(t.Context(), m.Registry, []carried.Image{{Reference: name, Dir: m.newLayout()}}, false))
	}
	return m
}

func (m *simulatedMesh) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *simulatedMesh) newLayout() string {
	image, err := random.Image(16, 1)
	m.must(err)
	dir, err := ocilayout.Write(m.TempDir(), empty.Index)
	m.must(errors.Join(err, dir.AppendImage(image)))
	return string(dir)
}

func (m *simulatedMesh) Nodes(context.Context, string) ([]string, error) {
	return slices.Sorted(maps.Keys(m.nodes)), nil
}

func (*simulatedMesh) Manifest(ctx context.Context, store *registry.Client, module string) (schema.Manifest, error) {
	return store.Newest(ctx, module)
}

func (m *simulatedMesh) Activity(context.Context) (activity string, _ error) {
	activity, m.activity = m.activity, ""
	return activity, nil
}

func (m *simulatedMesh) Build(ctx context.Context, _ string) (err error) {
	m.built, err = images.Server{Name: carried.InstalledPostgres}.Identify(ctx, m.Registry, old, next, transition)
	m.changed()
	return errors.Join(err, ctx.Err())
}

func (m *simulatedMesh) Deploy(ctx context.Context, _ string) error {
	for node, status := range m.nodes {
		if !strings.Contains(m.built, status.Version) {
			m.Errorf("%s was deployed on %s, whose data has version %s", m.built, node, status.Version)
		}
	}
	m.deployed = m.built
	m.changed()
	return ctx.Err()
}

func (m *simulatedMesh) Exec(ctx context.Context, _, node string, command []string) ([]byte, error) {
	switch {
	case ctx.Err() != nil, command[0] != convert.StatusCommand()[0]:
		return nil, ctx.Err()
	case m.deployed != transition:
		return nil, os.ErrNotExist
	case slices.Equal(command, convert.StatusCommand()):
		return json.Marshal(m.nodes[node])
	case m.activity != "":
		m.Errorf("the server on %s was stopped during %s", node, m.activity)
	case node == m.failing:
		m.nodes[node] = convert.Status{Version: m.nodes[node].Version, Request: command[2], Error: "pg_upgrade failed"}
	default:
		m.nodes[node] = convert.Status{Version: command[3], Request: command[2]}
	}
	m.changed()
	return nil, io.ErrUnexpectedEOF
}

// want checks an operation's error, of which "" means none, and the deployed image.
func (m *simulatedMesh) want(err error, message, image string) {
	m.Helper()
	if message == "" {
		m.must(err)
	} else if err == nil || !strings.Contains(err.Error(), message) {
		m.Fatalf("error = %v, want %q", err, message)
	}
	if m.deployed != image {
		m.Fatalf("deployed image = %s, want %s", m.deployed, image)
	}
}

func TestUpgradeContinuesAfterAnInterruptionAtEachStep(t *testing.T) {
	m := newMesh(t)
	for step := range 6 { // two each of builds, deploys and conversions
		ctx, cancel := context.WithCancel(t.Context())
		m.changed = func() {
			if step--; step < 0 {
				cancel()
			}
		}
		if err := m.Upgrade(ctx, "postgres"); !errors.Is(err, context.Canceled) {
			t.Fatalf("error = %v, want an interruption", err)
		}
		m.want(m.Upgrade(t.Context(), "postgres"), "", next)
		m.want(m.Revert(t.Context(), "postgres", true), "", old)
	}
}

func TestRevertNeedsConsentOnceANodeIsUpgraded(t *testing.T) {
	m, ctx := newMesh(t), t.Context()
	m.want(m.Revert(ctx, "postgres", true), "nothing to revert", old)
	m.failing = "n1"
	m.want(m.Upgrade(ctx, "postgres"), "n1 stays at version 15: pg_upgrade failed", old)
	m.failing = "n2"
	m.want(m.Upgrade(ctx, "postgres"), "n2 stays at version 15", transition)
	m.want(m.DeleteOldData(ctx, "postgres"), "unfinished", transition)
	m.want(m.Revert(ctx, "postgres", false), "--discard-writes", transition)
	m.failing = ""
	m.want(m.Upgrade(ctx, "postgres"), "", next)
	m.want(m.Revert(ctx, "postgres", false), "--discard-writes", next)
}

func TestUpgradeLeavesAnOperatorsOwnImage(t *testing.T) {
	m := newMesh(t)
	m.must(m.Registry.PushLayoutPlatform(t.Context(), m.newLayout(), carried.InstalledPostgres))
	m.want(m.Upgrade(t.Context(), "postgres"), "an image of your own", old)
}

func TestConversionWaitsForARestore(t *testing.T) {
	m := newMesh(t)
	m.changed = func() {
		if m.deployed == transition && m.nodes["n1"].Request == "" {
			m.activity = "the restore of shop"
		}
	}
	m.want(m.Upgrade(t.Context(), "postgres"), "", next)
}

func TestServerWhoseImageAndDataAreLostGetsTheNewImage(t *testing.T) {
	m := newMesh(t)
	m.nodes = map[string]convert.Status{"n1": {}}
	for _, image := range []string{old, carried.InstalledPostgres} {
		name, err := registry.ParseMappingName(image)
		m.must(err)
		_, err = m.Registry.Unmap(t.Context(), name)
		m.must(err)
	}
	m.want(m.Upgrade(t.Context(), "postgres"), "", next)
}
