package modules_test

import (
	"crypto/ed25519"
	"path/filepath"
	"slices"
	"testing"

	"cuelang.org/go/cue"
	"cuelang.org/go/cue/build"
	"cuelang.org/go/cue/cuecontext"
	"cuelang.org/go/cue/parser"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// A host that refused this declaration could never be upgraded.
func TestPreviousHostParsesItsUpgrade(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(testenv.ReleasedCheckout(t, testenv.Version6), "schema")
	files, err := filepath.Glob(filepath.Join(dir, "*.cue"))
	if err != nil {
		t.Fatal(err)
	}
	instance := build.NewContext().NewInstance("", nil)
	for _, name := range files {
		file, err := parser.ParseFile(name, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := instance.AddSyntax(file); err != nil {
			t.Fatal(err)
		}
	}
	cues := cuecontext.New()
	definition := cues.BuildInstance(instance).LookupPath(cue.ParsePath("#Declaration"))
	parse := func(text []byte) error { return definition.Unify(cues.CompileBytes(text)).Validate(cue.Concrete(true)) }

	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	declaration := composeUpgrade(t)
	declaration.Retries = map[string]int64{"host": 1}
	text := signDeclaration(t, key, declaration)
	if err := parse(text); err != nil {
		t.Errorf("the previous host refuses the declaration: %v", err)
	}
	if parse(slices.Concat([]byte(`{"unknown": 1, `), text[1:])) == nil {
		t.Error("the previous host accepts an unknown field, so this test is ineffective")
	}
}

// composeUpgrade composes [schema.UpgradeModules] for an outdated host.
func composeUpgrade(t *testing.T) schema.Declaration {
	t.Helper()
	_, public, err := pki.NewSealingKey()
	if err != nil {
		t.Fatal(err)
	}
	fingerprint := pki.KeyFingerprint(public)
	sealed, err := pki.Seal(public, pki.SealInfo("test", "n1", fingerprint, "host", "secret", "1"), []byte("value"))
	if err != nil {
		t.Fatal(err)
	}
	digest := schema.Digest(nil)
	in := compose.Input{
		Node: "n1",
		Mesh: compose.Mesh{
			Nodes: []compose.Node{{
				Name: "n1", Address: "10.0.0.1", Capabilities: []string{schema.CapabilityContainers}, Fingerprint: fingerprint, HostOutdated: true,
			}},
			Manifests: map[string]compose.Manifest{},
			InUse:     []compose.InUse{{Provision: "artifact-store", Module: compose.FoundationModule, Host: "10.0.0.1", Port: 5000}},
			Broker:    schema.Broker{Addresses: "10.0.0.1:5671"},
		},
		Credentials:   []compose.Credential{{Consumer: "builder", Provision: "artifact-store", Provider: compose.FoundationModule, Sealed: sealed}},
		ArtifactStore: &schema.ArtifactStore{URL: "https://10.0.0.1:5000", Fingerprint: digest, Token: &sealed},
	}
	modules := parseModules(t, ".")
	for _, name := range schema.UpgradeModules {
		module := modules[name]
		for i := range module.Resources {
			r := &module.Resources[i]
			switch {
			case r.Artifact == "":
			case r.Type == schema.TypeArchive:
				r.Source = "https://" + schema.RegistryName + "/v2/" + registry.ManifestRepository(name) + "/blobs/" + digest
				r.Digest = digest
			default:
				r.Image = schema.RegistryName + "/" + name + "/" + r.Artifact + "@" + digest
			}
			r.Artifact = ""
		}
		in.Mesh.Manifests[name] = compose.Manifest{Digest: digest, Document: schema.Manifest{
			Schema: schema.Version, Module: name, Provides: module.Provides, Requires: module.Requires, Settings: module.Settings,
			Secrets: module.Secrets, OwnSecrets: module.OwnSecrets, Resources: module.Resources,
		}}
		in.Mesh.Assignments = append(in.Mesh.Assignments, compose.Assignment{Module: name, Node: "n1"})
		for secret, own := range module.OwnSecrets {
			in.Secrets = append(in.Secrets, compose.Secret{Module: name, Name: secret, Given: own.Given, Sealed: sealed})
		}
	}
	out, err := compose.Compose(in)
	if err != nil || len(out.Blocked) > 0 {
		t.Fatalf("compose: %v, blocked = %+v; want neither", err, out.Blocked)
	}
	return out.Declaration
}
