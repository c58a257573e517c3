package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestHintAppliesOnlyItsChange(t *testing.T) {
	m := newBuildingMesh(t)
	m.Hold(shopBuild(m.commit()))
	m.change("assign other --node n2", "n2=1")
	hinted := regexp.MustCompile(`mesh (\w+ \S+(?: --\S+| \d+)*)`)
	for _, c := range []struct{ command, versions string }{
		{"secret rotate shop sql --node n2", "n2=1"},
		{"place shop --replicas 2 --exclude n1", "n2=1 n3=1"},
		{"place shop --replicas 0", ""},
	} {
		m.scenario(t, c.command, func(t *testing.T) {
			out := m.change(c.command, m.versions()).stdout
			hint := hinted.FindStringSubmatch(out)
			if hint == nil {
				t.Fatalf("output = %q, want a hint", out)
			}
			m.change(hint[1], c.versions).wantStdout("  1. ")
			if changes := m.takeChanges(); strings.Contains(changes, "other") {
				t.Errorf("changes = %q, want none to the module other", changes)
			}
		})
	}
}

func TestHintsOfWhyTraceAndPromoteReleaseOnlyTheirModule(t *testing.T) {
	m := newShopMesh(t)
	m.change("assign shop --node n2 --node n3", "")
	m.change("push --behind", "n2=1 n3=1")
	m.change("node label n2 stage=test", "n2=1 n3=1")
	m.change("node label n3 stage=live", "n2=1 n3=1")
	m.change("assign other --node n2 --node n3", "n2=1 n3=1")
	hinted := regexp.MustCompile(`mesh (deploy shop(?: --[a-z-]+| \d+)*)`)
	for _, c := range []struct{ name, build, change, command, versions string }{
		{name: "why after a build", build: "2", command: "why shop n2", versions: "n2=2 n3=2"},
		{name: "trace after a build", build: "3", command: "trace shop", versions: "n2=3 n3=3"},
		{name: "promote", build: "4", change: "push n2", command: "promote shop --from stage=test --to stage=live", versions: "n2=4 n3=4"},
		{name: "why after an unassignment", build: "5", change: "unassign shop --node n3", command: "why shop n3", versions: "n2=4"},
		{name: "why after the last unassignment", build: "6", change: "unassign shop --node n2", command: "why shop n2", versions: ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			m.t = t
			m.Source("shop", c.build)
			m.Hold(shopBuild(c.build))
			if c.change != "" {
				m.run(strings.Fields(c.change + " -y")...).wantExit(exitDone)
			}
			m.Hold(builtResult("other", c.build, nil))
			m.run("plan").wantExit(exitDone) // waits until the nodes are composed
			before := m.Node("n2").On("other").Told + m.Node("n3").On("other").Told
			out := m.change(c.command, m.versions()).stdout
			hint := hinted.FindStringSubmatch(out)
			if hint == nil || strings.Contains(out, "mesh push") {
				t.Fatalf("output = %q, want a hint with mesh deploy shop, and none with mesh push", out)
			}
			m.change(hint[1], c.versions)
			if after := m.Node("n2").On("other").Told + m.Node("n3").On("other").Told; after != before {
				t.Errorf("manifests of the module other = %q, want still %q", after, before)
			}
		})
	}
}

func TestStatusHintRemovesTheLastReplica(t *testing.T) {
	m := newShopMesh(t)
	m.change("assign shop --node n2", "")
	m.change("push --behind", "n2=1")
	m.change("unassign shop --node n2", "n2=1")
	m.run("plan").wantExit(exitDone) // waits until the nodes are composed
	m.run("status").wantStdout("not removed from n2 yet; mesh deploy shop --keep-build --replicas 0")
	m.change("deploy shop --keep-build --replicas 0", "")
}
