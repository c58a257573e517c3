package state

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/schema"
)

const waitsForBuild = "the module has no build yet; apply again after mesh build --behind"

var variables = managedList[variable]{
	kind: "config", readAction: api.ConfigList.Action, read: readVariables, compared: fieldsExcept[variable](),
	field:      func(d *document) *[]variable { return &d.variables },
	name:       func(e variable) string { return compose.ConfigOwner(e.Config) + "/" + e.Name },
	module:     func(e variable) string { return e.Config.Module },
	references: func(e *variable) []*string { return []*string{&e.From} },
	obstacle: func(v *view, e variable, _ *variable) string {
		switch {
		case e.Value == nil && e.From == "":
			return `its secret value is not in git; use "files", or mesh config set`
		case e.Config.Previews && !v.built[e.Config.Module]:
			return waitsForBuild
		}
		return ""
	},
	held: func(ctx context.Context, v *view, e variable) (string, error) {
		if e.Config.Previews {
			return "", nil
		}
		held, err := releases.RollbackHoldsVariable(ctx, v.Tx, e.Config.Module, e.Name)
		if err != nil {
			return "", err
		}
		if !held {
			return "", nil
		}
		return "a rollback has undone this value; it returns with the module's next build, or with mesh config set", nil
	},
	put: func(_ context.Context, w *writer, e variable, _ *variable) error {
		if e.Value != nil {
			w.editConfig(e.Config).plain[e.Name] = *e.Value
		} else {
			w.editConfig(e.Config).secret[e.Name] = w.value(e.From)
		}
		return nil
	},
	remove: func(_ context.Context, w *writer, e variable) error {
		edit := w.editConfig(e.Config)
		edit.unset = append(edit.unset, e.Name)
		return nil
	},
}

func readVariables(ctx context.Context, v *view) (all []storedEntry[variable], err error) {
	err = v.ModuleSecrets.(*secrets.Secrets).EachVariable(ctx, v.Tx, func(config api.ConfigRef, found api.ConfigVariable, id string) {
		stored := storedEntry[variable]{Entry: variable{Config: config, Name: found.Name}}
		if found.Plain {
			stored.Entry.Value = &found.Value
		} else {
			stored.SecretVersion = id
		}
		all = append(all, stored)
	})
	return all, err
}

var givenSecrets = managedList[schema.MeshSecret]{
	kind: "secret", readAction: api.SecretList.Action, name: schema.MeshSecret.ID,
	field:      func(d *document) *[]schema.MeshSecret { return &d.Secrets },
	read:       readGivenSecrets,
	module:     func(e schema.MeshSecret) string { return e.Module },
	references: func(e *schema.MeshSecret) []*string { return []*string{&e.From} },
	obstacle: func(v *view, e schema.MeshSecret, _ *schema.MeshSecret) string {
		switch {
		case e.From == "":
			return `its value is not in git; use "from", or mesh secret give`
		case e.Previews && !v.built[e.Module]:
			return waitsForBuild
		}
		return ""
	},
	put: func(ctx context.Context, w *writer, e schema.MeshSecret, _ *schema.MeshSecret) error {
		return call(ctx, w, api.SecretGive, api.SecretGiveIn{Module: e.Module, Name: e.Name, Node: e.Node, Previews: e.Previews, Value: []byte(w.value(e.From))})
	},
}

// readGivenSecrets omits the credentials that Mesh has issued to its own modules.
func readGivenSecrets(ctx context.Context, v *view) (given []storedEntry[schema.MeshSecret], _ error) {
	all, err := versioned(secrets.GivenSecrets(ctx, v.Tx))
	if err != nil {
		return nil, err
	}
	for _, stored := range all {
		own, err := inventory.IsOwnModule(ctx, v.Tx, stored.Entry.Module)
		if err != nil {
			return nil, err
		}
		if !own && stored.Entry.Module != compose.FoundationModule {
			given = append(given, stored)
		}
	}
	return given, nil
}

var passwords = managedList[schema.MeshPassword]{
	kind: "password", readAction: api.RouteList.Action, name: schema.MeshPassword.ID,
	field: func(d *document) *[]schema.MeshPassword { return &d.Passwords },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshPassword], error) {
		return versioned(inventory.Passwords(ctx, v.Tx))
	},
	compared:   func(e schema.MeshPassword) map[string]string { return map[string]string{"user": e.User} },
	references: func(e *schema.MeshPassword) []*string { return []*string{&e.From} },
	module:     func(e schema.MeshPassword) string { return selectedModule(selectRoutes(e)) },
	obstacle: func(_ *view, e schema.MeshPassword, _ *schema.MeshPassword) string {
		if e.From == "" {
			return `its value is not in git; use "from", or mesh route protect`
		}
		return ""
	},
	put: func(ctx context.Context, w *writer, e schema.MeshPassword, _ *schema.MeshPassword) error {
		return changeProtection(ctx, w, api.RouteProtect, api.RouteProtectIn{RouteSelector: selectRoutes(e), User: e.User, Password: w.value(e.From)})
	},
	remove: func(ctx context.Context, w *writer, e schema.MeshPassword) error {
		return changeProtection(ctx, w, api.RouteUnprotect, selectRoutes(e))
	},
}

func selectRoutes(e schema.MeshPassword) api.RouteSelector {
	return api.RouteSelector{Target: e.Target, Previews: e.Previews, Host: e.Host, Path: e.Path}
}
