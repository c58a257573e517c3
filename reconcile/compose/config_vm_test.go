package compose

import (
	"maps"
	"strings"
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

func TestPlanWarnsThatVMReboots(t *testing.T) {
	declare := func(image string) *schema.Declaration {
		return &schema.Declaration{Resources: []schema.Resource{{
			ID: "m/vm", Type: schema.TypeContainer, Image: image, Env: map[string]string{schema.EnvVMConfigPrefix: "G_"},
			Devices: []string{"/dev/kvm"}, Routes: []schema.Route{{Host: "a", Port: 80}},
		}}}
	}
	if got := StopFirstWarnings(declare("old"), declare("new")); len(got) != 1 || !strings.HasPrefix(got[0].Message, "m/vm reboots;") {
		t.Errorf("warnings = %+v, want that m/vm reboots", got)
	}
}
