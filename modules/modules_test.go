// Package modules_test holds the modules the mesh ships with against its own parser.
package modules_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/schema"
)

// parsed reads every module.json below the given folders, by the module's name.
func parsed(t *testing.T, folders ...string) map[string]*schema.Module {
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
				t.Errorf("%s is called %q", file, module.Name)
			}
			modules[module.Name] = module
		}
	}
	return modules
}

func TestEveryModuleParses(t *testing.T) {
	t.Parallel()
	parsed(t, ".", "../examples")
}

func TestS1_049_TheBuilderIsAnOrdinaryModule(t *testing.T) {
	t.Parallel()
	builder := parsed(t, ".")["builder"]
	if builder == nil {
		t.Fatal("there is no builder")
	}
	if len(builder.Artifacts) != 3 || builder.Artifacts["program"].Kind != schema.KindBundle || builder.Artifacts["supervisor"].Base != "buildkitd" {
		t.Errorf("artifacts: %+v", builder.Artifacts)
	}
	if !slices.Contains(builder.Claims, schema.Claim{Role: "builder"}) || !slices.Contains(builder.Capabilities, "container-runtime") {
		t.Errorf("claims %+v, capabilities %v", builder.Claims, builder.Capabilities)
	}
	types := map[string]string{}
	for _, resource := range builder.Resources {
		types[resource.ID] = resource.Type
	}
	if types["work"] != schema.TypeDirectory || types["program"] != schema.TypeContainer {
		t.Errorf("resources: %v", types)
	}
	if !builder.OwnSecrets["broker"].Given {
		t.Error("its credential is not given from outside")
	}
}

func TestS1_024_TheControllersContainerHasNoEngineSocket(t *testing.T) {
	t.Parallel()
	modules := parsed(t, ".")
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
		t.Errorf("the controller's container has %v", found)
	}
	if !slices.Contains(sockets("builder"), "${engine-socket}") {
		t.Error("the builder's has none: this test shows nothing")
	}
}

func TestS1_139_TheRegistryProvidesTheArtifactStoreToTheMesh(t *testing.T) {
	t.Parallel()
	for name, module := range parsed(t, ".") {
		provides := slices.ContainsFunc(module.Provides, func(p schema.Provision) bool { return p.Name == "artifact-store" && p.Scope == "mesh" })
		if provides != (name == "registry") {
			t.Errorf("%s provides %+v", name, module.Provides)
		}
	}
}

func TestS1_140_TheBuilderRequiresTheArtifactStoreAndIsToldWhereItIs(t *testing.T) {
	t.Parallel()
	builder := parsed(t, ".")["builder"]
	if !slices.ContainsFunc(builder.Requires, func(r schema.Requirement) bool { return r.Name == "artifact-store" && !r.Optional }) {
		t.Errorf("it requires %+v", builder.Requires)
	}
	program := builder.Resources[slices.IndexFunc(builder.Resources, func(r schema.Resource) bool { return r.Type == schema.TypeContainer })]
	if builder.Secrets["artifact-store"] == "" || !slices.Contains(program.Command, "${secret.artifact-store.path}") {
		t.Errorf("its container is started with %q", program.Command)
	}
}

// A module of ours borrows only what a mesh without an outside is carried with.
func TestEveryUpstreamIsCarried(t *testing.T) {
	t.Parallel()
	have := []string{carried.BusyboxReference, "local.mesh/busybox:1", carried.InstalledPostgres, carried.InstalledBroker, carried.InstalledRegistry, carried.BuildKitReference}
	for name, module := range parsed(t, ".", "../examples") {
		for artifact, recipe := range module.Artifacts {
			if recipe.Kind == schema.KindUpstream && !slices.Contains(have, recipe.Reference) {
				t.Errorf("%s borrows %s as %s, which nothing carries", name, recipe.Reference, artifact)
			}
		}
	}
}

// The previous release builds and delivers these modules during an upgrade, and it parses strictly.
func TestCoreModulesUseNoNewFields(t *testing.T) {
	t.Parallel()
	for name, module := range parsed(t, ".") {
		if fields := module.NewFields(); len(fields) > 0 {
			t.Errorf("%s uses %v, want no new fields", name, fields)
		}
	}
}

func TestUpgradedBuilderKeepsTheNetworkOff(t *testing.T) {
	t.Parallel()
	if got := string(parsed(t, ".")["builder"].Settings["network"].Default); got != `"off"` {
		t.Errorf("default of network = %s, want off", got)
	}
}

func TestTheExamplesUseAllFourKinds(t *testing.T) {
	t.Parallel()
	kinds := map[string]bool{}
	for _, module := range parsed(t, "../examples") {
		for _, recipe := range module.Artifacts {
			kinds[recipe.Kind] = true
		}
	}
	if len(kinds) != 4 {
		t.Errorf("only %v", kinds)
	}
}

// A program that the mesh built knows no version; its configuration says the commit.
func TestTheControllerReadsItsConfigurationAndItsVersion(t *testing.T) {
	t.Parallel()
	controller := parsed(t, ".")["controller"]
	for _, resource := range controller.Resources {
		if resource.ID != "server" {
			continue
		}
		text, err := schema.Expand(resource.Command[2], func(r schema.Reference) (string, error) {
			name := strings.Trim(r.String(), "${}")
			if setting := controller.Settings[name]; setting.Type == "integer" || len(setting.Enum) > 0 {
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
			t.Errorf("version %q: %v", file.Version, err)
		}
		return
	}
	t.Error("the controller has no configuration")
}
