package effects

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestPlanWarnsOfChangingModulesThatRunWithCiphertext(t *testing.T) {
	before := &schema.Declaration{Node: "n1", Resources: []schema.Resource{
		{ID: "committed/db", Env: map[string]string{"URL": "db://ENC[AES256_GCM,data:AA==,type:str]@db"}},
		{ID: "imported/db", Env: map[string]string{"sops_mac": "${secret.mac}"}},
		{ID: "unchanged/db", Env: map[string]string{"sops_mac": "x"}},
		{ID: "clear/db", Env: map[string]string{"PASSWORD": "horse"}},
	}}
	var modules []string
	for _, warning := range ciphertextWarnings(before, []api.Change{{Resource: "committed/db"}, {Resource: "imported/db"}, {Resource: "clear/db"}}) {
		modules = append(modules, warning.Module)
	}
	if got, want := strings.Join(modules, " "), "committed imported"; got != want {
		t.Errorf("modules with a warning = %q, want %q", got, want)
	}
}
