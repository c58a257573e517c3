package main

import (
	"maps"
	"strings"
	"testing"
)

func TestRollbackHoldsItsConfigAgainstAnApplyOfTheSameValues(t *testing.T) {
	m := newGitMesh(t)
	release := func(version, config string) string {
		m.writeApp("shop", "shop", "", `"VERSION": "`+version+`"`)
		m.repo.Write("mesh.json", `{"schema": 1, "assignments": [{"module": "builder", "node": "b"}, {"module": "shop", "node": "n1"}],
			"config": [{"module": "shop", "plain": {`+config+`}}]}`)
		return m.repo.Commit("Release " + version)
	}
	const merge = "apply --behind -y, build --behind, push --behind -y"
	wantEnvAfter := func(commands string, want map[string]string) {
		t.Helper()
		m.mustRun(strings.Split(commands, ", ")...)
		got := m.container("n1", "shop").Env
		maps.DeleteFunc(got, func(name, _ string) bool { return name != "VERSION" && name != "THEME" && name != "BANNER" })
		if !maps.Equal(got, want) {
			t.Fatalf("environment after %s = %v, want %v", commands, got, want)
		}
	}
	good := release("1", `"THEME": "light"`)
	first := map[string]string{"VERSION": "1", "THEME": "light"}
	wantEnvAfter("repo add "+m.repo.URL()+" --state, "+merge, first)
	release("2", `"THEME": "dark", "BANNER": "sale"`)
	wantEnvAfter(merge, map[string]string{"VERSION": "2", "THEME": "dark", "BANNER": "sale"})

	wantEnvAfter("rollback shop -y", first)
	m.mustRun("plan").wantStdout("stays rolled back")
	m.mustRun("status").wantStdout(good[:7])
	for _, text := range []string{"one", "two"} {
		m.repo.Write("README", text)
		m.repo.Commit("Edit the README")
		wantEnvAfter(merge, first)
	}

	wantEnvAfter("config set shop --plain THEME=blue, push --behind -y", map[string]string{"VERSION": "1", "THEME": "blue"})
	release("3", `"THEME": "dark", "BANNER": "sale"`)
	wantEnvAfter("build --behind, "+merge, map[string]string{"VERSION": "3", "THEME": "dark", "BANNER": "sale"})
}
