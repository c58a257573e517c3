package schema

import (
	"os"
	"strings"
	"testing"
)

func TestMeshTextIsCanonical(t *testing.T) {
	t.Parallel()
	want, err := os.ReadFile("testdata/accepted/mesh-small.json")
	if err != nil {
		t.Fatal(err)
	}
	m, err := ParseMesh("mesh.json", []byte(`{"suspended": ["motd"], "assignments": [
{"node": "n2", "module": "shop", "bindings": {"postgresql": "postgres@n1"},
 "at": "sha256:abababababababababababababababababababababababababababababababab", "settings": {}},
{"node": "n1", "module": "postgres", "settings": {"max_connections": "200"}}],
"placements": [
{"module": "train", "pool": "gpus", "replicas": 1, "devices": [{"count": 2, "class": "gpu", "linked": "nvlink", "where": {"model": "a100"}}],
 "to": "2027-01-31T08:00:00Z"},
{"module": "motd", "settings": {"text": "hello"}, "memory": 268435456, "cpus": 0.5, "spread": "zone", "replicas": 3}],
"nodes": [{"name": "n2"}, {"labels": {"zone": "north", "rack": "a"}, "name": "n1"}],
"repositories": [{"ref": "refs/heads/main", "url": "https://git.example/team/shop.git"}, {"url": "git@git.example:team/private.git", "suspended": true}],
"schema": 1}`))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := m.Text(); err != nil || string(got) != string(want) {
		t.Errorf("Text() = %s, %v; want %s", got, err, want)
	}
}

func TestMeshDistinguishesAbsentAndEmptyLists(t *testing.T) {
	t.Parallel()
	const text = "{\n  \"schema\": 1,\n  \"assignments\": []\n}\n"
	m, err := ParseMesh("mesh.json", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if m.Assignments == nil || m.Nodes != nil {
		t.Errorf("assignments = %#v, nodes = %#v; want empty and nil", m.Assignments, m.Nodes)
	}
	if got, err := m.Text(); err != nil || string(got) != text {
		t.Errorf("Text() = %s, %v; want %s", got, err, text)
	}
}

func TestParseMeshErrorOmitsCredential(t *testing.T) {
	t.Parallel()
	_, err := ParseMesh("mesh.json", []byte(`{"schema": 1, "repositories": [{"url": "https://s3cret@git.example/a.git"}]}`))
	if err == nil || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("err = %v, want an error that omits the credential", err)
	}
}
