package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestCheckRefusesIgnoredProcfileArguments(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		language, pkg, process, fields string
		want                           bool
	}{
		{language: "go", pkg: "./a", process: "bin/a serve", want: true},
		{language: "go", pkg: "./a", process: "bin/a serve", fields: `"command": ["serve"],`},
		{language: "go", pkg: "./a", process: "A=b bin/a"},
		{language: "go", pkg: "./...", process: "bin/a serve"},
		{language: "rust", process: "target/release/a --port $PORT", want: true},
		{language: "rust", process: "cargo run --release -- serve", want: true},
		{language: "rust", process: "cargo run --release"},
	} {
		m := writeLocalModule(t, `"resources": [{`+c.fields+`"id": "c", "type": "container", "artifact": "i"}],`, "", map[string]string{
			"app/go.mod": "module a\n", "app/a/a.go": "package main\n", "app/b/b.go": "package main\n",
			"app/Cargo.toml": "[package]\nname='a'\n", "app/src/main.rs": "", "app/Procfile": "web: " + c.process,
		})
		m.Artifacts["i"] = schema.Artifact{Kind: schema.KindBundle, Path: ".", Language: c.language, Package: c.pkg}
		if got := m.Check(); (len(got) > 0) != c.want || strings.Contains(fmt.Sprint(got), "without the arguments") != c.want {
			t.Errorf("%+v: problems = %v", c, got)
		}
	}
}
