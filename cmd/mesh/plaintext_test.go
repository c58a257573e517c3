package main

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestProviderWithoutTLSHoldsBackDeploysButNoRollbackOrStop(t *testing.T) {
	m := newMesh(t)
	for _, node := range []string{"n1", "n2", "n3"} {
		m.startStoringHost(node, nil)
	}
	const upgrade = `WITH upgraded AS (INSERT INTO mesh.legacy_plaintext DEFAULT VALUES) UPDATE mesh.nodes SET address = '203.0.113.1' WHERE name = 'n1'`
	if _, err := m.Pool.Exec(t.Context(), upgrade); err != nil {
		t.Fatal(err)
	}
	m.Hold(builtResult("cache", "1", func(manifest *schema.Manifest) {
		manifest.Provides = []schema.Provision{{Name: "redis", Scope: "mesh", Port: 6479}}
		manifest.Settings = map[string]schema.Setting{"public-plaintext": {Type: "boolean", Default: json.RawMessage("false")}}
	}))
	build := func(version string) {
		m.Hold(builtResult("shop", version, func(manifest *schema.Manifest) { manifest.Requires = []schema.Requirement{{Name: "redis"}} }))
	}
	wantReplicas := func(want string) {
		t.Helper()
		var got string
		const query = `SELECT string_agg(DISTINCT node, ' ') FROM mesh.declarations WHERE body->'modules' ? 'shop'`
		if err := m.Pool.QueryRow(t.Context(), query).Scan(&got); err != nil || got != want {
			t.Errorf("nodes that were sent shop = %q, %v; want %q", got, err, want)
		}
	}
	deploy := []string{"deploy", "shop", "--no-build", "-y"}
	build("1")
	m.run("assign", "cache", "--node", "n1", "--set", "public-plaintext=true").wantExit(exitDone)
	m.run("assign", "shop", "--node", "n2").wantExit(exitDone)
	m.run(deploy...).wantExit(exitDone)
	build("2")
	m.run(deploy...).wantExit(exitDone)

	m.run("assign", "cache", "--node", "n1", "--set", "public-plaintext=false").wantExit(exitDone)
	build("3")
	m.run(deploy...).wantExit(exitBlocked).wantStderr("mesh assign cache --node n1 --set public-plaintext=true")
	before := m.Node("n2").Pushed
	m.run("push", "n2", "-y").wantStdout("shop is held back")
	if after := m.Node("n2").Pushed; after != before {
		t.Errorf("generation of n2 after the refusals = %d, want %d", after, before)
	}

	m.run("assign", "shop", "--node", "n3").wantExit(exitDone)
	m.run("rollback", "shop", "-y").wantExit(exitDone)
	m.run("rollback", "n2", "-y").wantExit(exitDone)
	m.run("stop", "shop", "-y").wantExit(exitDone)
	m.run("start", "shop", "-y").wantExit(exitDone)
	wantReplicas("n2")

	m.run("assign", "cache", "--node", "n1", "--set", "public-plaintext=true").wantExit(exitDone)
	m.run(deploy...).wantExit(exitDone)
	wantReplicas("n2 n3")
}
