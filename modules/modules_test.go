// Package modules_test tests the definitions and programs of the modules that ship with Mesh.
package modules_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"cuelang.org/go/cue"
	"cuelang.org/go/cue/cuecontext"
	"cuelang.org/go/encoding/jsonschema"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// parseModules parses every */module.json in the folders and returns the modules by name.
func parseModules(t *testing.T, folders ...string) map[string]*schema.Module {
	t.Helper()
	modules := map[string]*schema.Module{}
	for _, folder := range folders {
		files, err := filepath.Glob(filepath.Join(folder, "*", "module.json"))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d modules, %v", folder, len(files), err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			module, err := schema.ParseModule(file, text)
			if err != nil {
				t.Errorf("%v", err)
				continue
			}
			if want := filepath.Base(filepath.Dir(file)); module.Name != want {
				t.Errorf("%s: name = %q, want the name of its directory", file, module.Name)
			}
			modules[module.Name] = module
		}
	}
	return modules
}

func TestEveryModuleParses(t *testing.T) {
	t.Parallel()
	parseModules(t, ".", "../examples")
}

func TestControlPlaneDeclaresItsProtocol(t *testing.T) {
	t.Parallel()
	modules := parseModules(t, ".")
	for _, name := range []string{"controller", "catalogue"} {
		resources := modules[name].Resources
		for i := range resources {
			resources[i].ID = name + "/" + resources[i].ID
		}
		if got := compose.DeclaredProtocol(name, resources); got != schema.Protocol {
			t.Errorf("MESH_PROTOCOL in %s/module.json = %d, want %d", name, got, schema.Protocol)
		}
	}
}

func TestBuilderIsOrdinaryModule(t *testing.T) {
	t.Parallel()
	builder := parseModules(t, ".")["builder"]
	if builder == nil {
		t.Fatal("builder module not found")
	}
	if len(builder.Artifacts) != 3 || builder.Artifacts["program"].Kind != schema.KindBundle || builder.Artifacts["supervisor"].Base != "buildkitd" {
		t.Errorf("artifacts = %+v, want three, with a program bundle and a supervisor based on buildkitd", builder.Artifacts)
	}
	if !slices.Contains(builder.Claims, schema.Claim{Role: "builder"}) || !slices.Contains(builder.Capabilities, "container-runtime") {
		t.Errorf("claims = %+v, capabilities = %v; want the builder role and container-runtime", builder.Claims, builder.Capabilities)
	}
	types := map[string]string{}
	for _, resource := range builder.Resources {
		types[resource.ID] = resource.Type
	}
	if types["work"] != schema.TypeDirectory || types["program"] != schema.TypeContainer {
		t.Errorf("resource types = %v, want a work directory and a program container", types)
	}
	if !builder.OwnSecrets["broker"].Given {
		t.Error("the broker secret is not marked as given")
	}
}

func TestControllerMountsNoEngineSocket(t *testing.T) {
	t.Parallel()
	modules := parseModules(t, ".")
	sockets := func(name string) (found []string) {
		for _, resource := range modules[name].Resources {
			for _, mount := range resource.Mounts {
				if strings.Contains(mount.Source+mount.Target, "sock") {
					found = append(found, mount.Source)
				}
			}
		}
		return found
	}
	if found := sockets("controller"); len(found) > 0 {
		t.Errorf("controller mounts sockets %v, want none", found)
	}
	if !slices.Contains(sockets("builder"), "${engine-socket}") {
		t.Error("the builder's engine socket was not detected, so the check above is ineffective")
	}
}

func TestOnlyRegistryProvidesArtifactStore(t *testing.T) {
	t.Parallel()
	for name, module := range parseModules(t, ".") {
		provides := slices.ContainsFunc(module.Provides, func(p schema.Provision) bool { return p.Name == "artifact-store" && p.Scope == "mesh" })
		if provides != (name == "registry") {
			t.Errorf("%s provides %+v; want artifact-store from the registry only", name, module.Provides)
		}
	}
}

func TestBuilderRequiresArtifactStore(t *testing.T) {
	t.Parallel()
	builder := parseModules(t, ".")["builder"]
	if !slices.ContainsFunc(builder.Requires, func(r schema.Requirement) bool { return r.Name == "artifact-store" && !r.Optional }) {
		t.Errorf("requires = %+v, want a mandatory artifact-store", builder.Requires)
	}
	program := builder.Resources[slices.IndexFunc(builder.Resources, func(r schema.Resource) bool { return r.Type == schema.TypeContainer })]
	if builder.Secrets["artifact-store"] == "" || !slices.Contains(program.Command, "${secret.artifact-store.path}") {
		t.Errorf("command = %q, want it to include the path of the artifact-store secret", program.Command)
	}
}

// Shipped modules may only use upstream images that are bundled for air-gapped installation.
func TestUpstreamImagesAreBundled(t *testing.T) {
	t.Parallel()
	have := []string{
		carried.BusyboxReference, "local.mesh/busybox:1", carried.InstalledPostgres, carried.InstalledBroker,
		carried.RegistryReference, carried.BuildKitReference, "local.mesh/mesh-redis:installed", "local.mesh/mesh-mysql:installed",
		"local.mesh/postgres-cluster:installed",
	}
	for name, module := range parseModules(t, ".", "../examples") {
		for artifact, recipe := range module.Artifacts {
			if recipe.Kind == schema.KindUpstream && !slices.Contains(have, recipe.Reference) {
				t.Errorf("%s uses upstream image %s for %s, but that image is not bundled", name, recipe.Reference, artifact)
			}
		}
	}
}

// During an upgrade, the previous release builds and deploys these modules, and it rejects unknown fields.
func TestPreviousReleaseParsesShippedModules(t *testing.T) {
	t.Parallel()
	cues := cuecontext.New()
	load := func(file string) cue.Value {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return cues.CompileBytes(text)
	}
	file, err := jsonschema.Extract(load(filepath.Join(testenv.ReleasedCheckout(t, testenv.Version6), "schema/jsonschema/module.schema.json")), &jsonschema.Config{})
	if err != nil {
		t.Fatal(err)
	}
	previous := cues.BuildFile(file)
	if previous.Unify(cues.CompileString(`{"name": "shop", "unknown": true}`)).Validate(cue.Concrete(true)) == nil {
		t.Fatal("the previous release's schema accepts an unknown field, so this test is ineffective")
	}
	for name := range parseModules(t, ".") {
		if err := previous.Unify(load(filepath.Join(name, "module.json"))).Validate(cue.Concrete(true)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUpgradedBuilderKeepsTheNetworkOff(t *testing.T) {
	t.Parallel()
	if got := string(parseModules(t, ".")["builder"].Settings["network"].Default); got != `"off"` {
		t.Errorf("default of network = %s, want off", got)
	}
}

func TestExamplesCoverAllArtifactKinds(t *testing.T) {
	t.Parallel()
	kinds := map[string]bool{}
	for _, module := range parseModules(t, "../examples") {
		for _, recipe := range module.Artifacts {
			kinds[recipe.Kind] = true
		}
	}
	if len(kinds) != 4 {
		t.Errorf("artifact kinds = %v, want all four", kinds)
	}
}

// A controller built by the mesh has no version compiled in, so its configuration must supply the git commit
// as the version.
func TestControllerConfigUsesCommitAsVersion(t *testing.T) {
	t.Parallel()
	controller := parseModules(t, ".")["controller"]
	for _, resource := range controller.Resources {
		if resource.ID != "server" {
			continue
		}
		text, err := schema.Expand(resource.Command[2], func(r schema.Reference) (string, error) {
			name := strings.Trim(r.String(), "${}")
			if setting := controller.Settings[name]; setting.Type == "integer" || setting.Type == "boolean" || len(setting.Enum) > 0 {
				return strings.Trim(string(setting.Default), `"`), nil
			}
			return name, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		var file reconcile.File
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&file); err != nil || file.Version != "module.commit" {
			t.Errorf("version = %q, %v; want module.commit", file.Version, err)
		}
		return
	}
	t.Error("the controller module has no server resource")
}

// The test runs the broker's entrypoint with a stand-in for RabbitMQ that prints its limit.
func TestBrokerRaisesItsFileLimit(t *testing.T) {
	t.Parallel()
	resources := parseModules(t, ".")["broker"].Resources
	_, script, _ := strings.Cut(resources[len(resources)-1].Entrypoint[2], "ulimit -")
	script = strings.Replace("ulimit -"+script, "docker-entrypoint.sh rabbitmq-server", "sh -c 'ulimit -S -n'", 1)
	out, err := exec.Command("sh", "-ec", "ulimit -S -n 1024; ulimit -H -n 4000; "+script).CombinedOutput()
	if got := strings.TrimSpace(string(out)); err != nil || got != "4000" {
		t.Errorf("limit under a soft limit of 1024 and a hard one of 4000 = %q, %v; want 4000", got, err)
	}
}
