package main

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestStatusHidesMeshsUnusedModulesExceptInJSON(t *testing.T) {
	t.Parallel()
	seeded := reconciletest.Seeded(t, 1, 1)
	o := newOperator(t, seeded.Handler())
	seeded.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "root", o.file.Token) })
	for _, module := range []string{"shop", "wireguard", "resolver"} {
		seeded.Source(module, "1")
	}
	seeded.SetSourceError("resolver", "invalid", "a syntax error")
	if out := o.run("status").wantExit(exitDone).wantStdout("shop", "ingress", "resolver", "mesh status --all"); out.countLines("wireguard") > 0 {
		t.Errorf("status lists the unused wireguard:\n%s", out.stdout)
	}
	o.run("status", "--all").wantExit(exitDone).wantStdout("wireguard")
	o.run("status", "shop", "--all").wantExit(exitUsage)
	modules := decodeOutput[api.Status](o.run("status", "-o", "json")).Modules
	if !slices.ContainsFunc(modules, func(m api.ModuleStatus) bool { return m.Module == "wireguard" }) {
		t.Errorf("modules in JSON = %+v, want wireguard too", modules)
	}
}
