package compose

import (
	"maps"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestConfigOfAVMIsMarkedForItsGuest(t *testing.T) {
	config := map[string][]Variable{"m": {{Name: "PATH", Value: "/opt"}, {Name: "TOKEN", Sealed: &schema.Sealed{}}}}
	e := referenceExpander{composer: &composer{input: Input{Config: config}}, module: "m", sealedValues: map[string]schema.Sealed{}}
	got := e.withConfig(schema.Resource{Type: schema.TypeJob, Env: map[string]string{schema.EnvVMConfigPrefix: "G_"}}).Env
	if want := (map[string]string{schema.EnvVMConfigPrefix: "G_", "G_PATH": "/opt", "G_TOKEN": "${secret.config:TOKEN}"}); !maps.Equal(got, want) {
		t.Errorf("env = %q, want %q", got, want)
	}
}
