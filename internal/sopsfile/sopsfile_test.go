package sopsfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

var files = map[string]struct{ content, want string }{
	"valid.env":   {"#ENC[note]\nA=ENC[a,type:str]\nB=\nsops_mac=x\n", "[A B]"},
	"valid.yaml":  {"A: ENC[a,type:str]\nsops:\n  mac: x\n", "[A]"},
	"valid.json":  {`{"A": "ENC[a,type:str]", "sops": {}}`, "[A]"},
	"plain.env":   {"A=canary\n", "not encrypted"},
	"lines.env":   {"A=b\ncanary\n", "line 2 is not KEY=VALUE"},
	"twice.env":   {"A=b\nA=c\nsops_mac=x\n", "line 2 repeats a key"},
	"other.env":   {"B=b\nsops_mac=x\n", `has no key "A"`},
	"both.env":    {"A=a\nPLAIN=b\nsops_mac=x\n", "in both mesh.json and both.env"},
	"number.yaml": {"A: ENC[a,type:float]\nsops: {}\n", "not a string"},
	"nested.json": {`{"A": {"B": "canary"}, "sops": {}}`, "not a string"},
	"two.yaml":    {"A: a\nsops: {}\n---\nB: b\n", "several YAML documents"},
	"text.yml":    {"canary", "not a YAML mapping"},
}

func load(name, content string) (Set, error) {
	return Load(&schema.Mesh{
		Config:  []schema.MeshConfig{{Module: "shop", Plain: map[string]string{"PLAIN": ""}, Files: []string{name}}},
		Secrets: []schema.MeshSecret{{From: name + "#A"}},
	}, func(string) ([]byte, error) { return []byte(content), nil })
}

func TestLoadListsKeysAndQuotesNoValue(t *testing.T) {
	for name, c := range files {
		t.Run(name, func(t *testing.T) {
			set, err := load(name, c.content)
			got := fmt.Sprint(set.Keys(name))
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.want) || strings.Contains(got, "canary") {
				t.Errorf("result = %s, want %s", got, c.want)
			}
		})
	}
}

func FuzzLoad(f *testing.F) {
	for _, c := range files {
		f.Add(c.content)
	}
	f.Fuzz(func(t *testing.T, content string) {
		for _, name := range []string{"a.env", "a.json", "a.yaml"} {
			set, _ := load(name, content)
			for _, key := range set.Keys(name) {
				if key == "sops" || set.Digest(Reference(name, key)) == "" {
					t.Errorf("%s lists %q, which is not a value", name, key)
				}
			}
		}
	})
}
