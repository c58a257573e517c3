package parts_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

func split(t *testing.T, d schema.Declaration) parts.Set {
	t.Helper()
	s, err := parts.Split(d, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func hashOf(t *testing.T, d schema.Declaration) string {
	t.Helper()
	hash, err := schema.HashDeclaration(d)
	if err != nil {
		t.Fatal(err)
	}
	return hash
}

// randomDeclaration has a provider with grants, and consumers with secrets, devices, data records and dependencies on the provider.
func randomDeclaration(random *rand.Rand) schema.Declaration {
	d := compose.Empty("n1")
	maybe := func() bool { return random.IntN(3) > 0 }
	version := func() string { return fmt.Sprint(random.IntN(2)) }
	d.Host.Config[schema.ConfigArtifactStore] = json.RawMessage(`{"url": "https://registry:` + version() + `", "resources": []}`)
	if maybe() {
		d.Host.Access["ssh"] = json.RawMessage(`["key ` + version() + `"]`)
	}
	d.Modules["store"] = version()
	d.Resources = []schema.Resource{{ID: "store/data", Type: schema.TypeDirectory, Path: "/srv/store"}}
	consumers := slices.DeleteFunc([]string{"resources", "blog", "shop", "wiki"}, func(string) bool { return !maybe() })
	for _, module := range slices.Sorted(slices.Values(consumers)) {
		id := schema.GrantID{Provider: "store", Provision: "sql", Consumer: module, Node: "n1"}
		d.Resources = append(d.Resources, schema.Resource{ID: id.String(), Type: schema.TypeFile, Path: "/srv/store/" + module + version()})
	}
	d.Resources = append(d.Resources, schema.Resource{ID: "store/server", Type: schema.TypeContainer, Image: d.Modules["store"]})
	for _, module := range consumers {
		d.Modules[module] = version()
		run := schema.Resource{ID: module + "/run", Type: schema.TypeContainer, Env: map[string]string{"TEXT": "<é>" + version()}}
		if maybe() {
			run.After = []string{"store/server"}
		}
		d.Resources = append(d.Resources, run)
		if maybe() {
			d.Host.Config[datageneration.ConfigKey(module)] = json.RawMessage(`[{"generation": ` + version() + `}]`)
		}
		if maybe() {
			text := fmt.Sprintf(`{"allocationId": "%d%s", "module": %q, "devices": [{"path": "/dev/gpu0"}]}`, random.IntN(9), module, module)
			d.Devices.Assignments = append(d.Devices.Assignments, json.RawMessage(text))
		}
	}
	if maybe() {
		d.Devices.Assignments = append(d.Devices.Assignments, json.RawMessage(`{"allocationId": "5", "devices": []}`))
	}
	return d
}

func TestJoinReversesSplit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		d := randomDeclaration(random)
		var stored []*parts.Part
		for _, p := range split(t, d).Parts() {
			decoded, err := parts.Decode(p.Encode())
			if err != nil {
				t.Fatal(err)
			}
			if decoded.Digest() != p.Digest() {
				t.Fatalf("Decode(%s) = %s, want %s", p.Encode(), decoded.Digest(), p.Digest())
			}
			stored = append(stored, decoded)
		}
		joined := parts.NewSet("n1", stored...).Join()
		if want := hashOf(t, d); joined.Hash != want {
			t.Fatalf("joined %s, want the hash %s of %+v", joined.Canonical(), want, d)
		}
		joined.Generation = 7
		joined.Retries = map[string]int64{"resources": 7}
		joined.Trials = map[string]schema.Trial{"resources": {Generation: 7}}
		if want, _ := schema.Canonical(joined.Declaration); !bytes.Equal(joined.Canonical(), want) {
			t.Fatalf("canonical form = %s, want %s", joined.Canonical(), want)
		}
	}
}

func TestCopyingEachChangeInAnyOrderGivesTheWantedDeclaration(t *testing.T) {
	random := rand.New(rand.NewPCG(2, 2))
	for range 200 {
		sent := split(t, randomDeclaration(random))
		composed := randomDeclaration(random)
		wanted := split(t, composed)
		changes := parts.Diff(sent, wanted)
		for _, i := range random.Perm(len(changes)) {
			sent = sent.With(wanted, changes[i].Key).Arranged(wanted)
			if between := sent.Join(); between.Hash != hashOf(t, between.Declaration) {
				t.Fatalf("hash of %s = %s, want that of its content", between.Canonical(), between.Hash)
			}
		}
		if got, want := sent.Join().Hash, hashOf(t, composed); got != want {
			t.Fatalf("joined %s, want the hash %s of %+v", sent.Join().Canonical(), want, composed)
		}
	}
}

// Failed versions are stored under this digest, also by earlier releases.
func TestContentIsTheDigestOfTheManifestAndResourcesWithoutDependencies(t *testing.T) {
	s := split(t, randomDeclaration(rand.New(rand.NewPCG(3, 3))))
	for _, module := range append(s.Modules(), "absent") {
		resources := s.ResourcesOf(module)
		for i := range resources {
			resources[i].After = nil
		}
		text, err := schema.Canonical([]any{s.Manifest(module), resources})
		if got := s.Content(module); got != schema.Digest(text) {
			t.Errorf("content of %s = %s, want the digest of %s (error %v)", module, got, text, err)
		}
	}
}

func TestDependencyOnAnAbsentModuleReturnsWithIt(t *testing.T) {
	d := compose.Empty("n1")
	d.Modules = map[string]string{"net": "1", "web": "1"}
	d.Resources = []schema.Resource{{ID: "net/up"}, {ID: "web/run", After: []string{"net/up"}}}
	wanted := split(t, d)
	sent := parts.Set{Node: "n1"}.WithModule(wanted, "web").Arranged(wanted)
	if got := sent.Declaration().Resources; len(got) != 1 || len(got[0].After) > 0 {
		t.Errorf("resources = %+v, want web/run without a dependency", got)
	}
	sent = split(t, sent.Declaration()).WithModule(wanted, "net").Arranged(wanted)
	if got := sent.Join(); got.Hash != hashOf(t, d) {
		t.Errorf("resources = %+v, want %+v", got.Resources, d.Resources)
	}
}

func TestApplyRefusesAChangeOfAnotherPart(t *testing.T) {
	version := func(web, blog string) parts.Set {
		return split(t, schema.Declaration{Modules: map[string]string{"web": web, "blog": blog}})
	}
	changes := parts.Diff(version("1", "1"), version("2", "1"))
	if got, ok := version("1", "5").Apply(changes); !ok || got.Digest() != version("2", "5").Digest() {
		t.Errorf("manifests = %v, ok = %t, want web 2 beside blog 5", got.Manifests(), ok)
	}
	if _, ok := version("3", "1").Apply(changes); ok {
		t.Error("the change of web 1 was applied to web 3")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"resources":[{"id":"web/run","type":"container"}],"kind":"module","name":"web","manifest":"1"}`))
	f.Add([]byte(`{"resources":[],"kind":"order","order":{"modules":["web"]}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := parts.Decode(text)
		if err == nil && p.Digest() != schema.Digest(text) {
			t.Errorf("digest = %s, want that of %q", p.Digest(), text)
		}
	})
}
