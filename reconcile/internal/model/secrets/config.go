package secrets

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/configlimits"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// The limits of a config. Every container of the module gets a copy in its node's declaration.
const (
	maxVariables    = configlimits.MaxVariables
	maxConfigBytes  = configlimits.MaxBytes
	configRevisions = 200 // retained for each config
)

// storedVariable is an entry of mesh.configs.variables.
type storedVariable struct {
	ID        string    `json:"id"` // changes with the value
	Encrypted []byte    `json:"encrypted"`
	Plain     bool      `json:"plain,omitempty"`
	Changed   time.Time `json:"changed"`
	By        string    `json:"by,omitempty"` // empty if a restore or an earlier release has set it
}

// storedConfig holds the variables of one revision by name.
type storedConfig map[string]storedVariable

func configAssociatedData(owner, name string) []byte { return []byte("config " + owner + " " + name) }

func (s *Secrets) openVariable(owner, name string, v storedVariable) (string, error) {
	aead, err := s.newAEAD()
	if err != nil {
		return "", err
	}
	value, err := aead.Open(nil, nil, v.Encrypted, configAssociatedData(owner, name))
	if err != nil {
		return "", fmt.Errorf("the variable %s of %s is corrupted or was encrypted with a different key; set it again", name, owner)
	}
	return string(value), nil
}

func readConfig(ctx context.Context, q extension.Queryer, owner string, revision int) (config storedConfig, err error) {
	if revision == 0 {
		return storedConfig{}, nil
	}
	err = q.QueryRow(ctx, `SELECT variables FROM mesh.configs WHERE (owner, revision) = ($1, $2)`, owner, revision).Scan(&config)
	if errors.Is(err, pgx.ErrNoRows) {
		module, _, _ := strings.Cut(owner, " ")
		return nil, &api.Error{
			Code: api.CodeNotFound, Message: "that version's config of " + owner + " is no longer retained", Remedy: "mesh deploy " + module + " uses the current one",
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read the config of %s: %w", owner, err)
	}
	return config, nil
}

// VariableIDs returns, by name, a random ID for each value in a revision of a module's config. The ID changes with the value. A
// revision that is no longer retained has no variables.
func VariableIDs(ctx context.Context, q extension.Queryer, module string, revision int) (ids map[string]string, err error) {
	return store.Value[map[string]string](ctx, q, "list the variables of "+module, `
SELECT jsonb_object_agg(key, value->>'id') FROM mesh.configs, jsonb_each(variables) WHERE (owner, revision) = ($1, $2)`, module, revision)
}

func (s *Secrets) configMethods() []extension.Method {
	return []extension.Method{
		extension.Handle(api.ConfigChange, extension.Options{
			Validate: extension.Valid(api.ConfigChangeIn.Check), Resources: extension.On("module", func(in api.ConfigChangeIn) string { return in.Module }),
		}, s.changeConfig),
		extension.Handle(api.ConfigList, extension.Options{
			Resources: extension.On("module", func(in api.ConfigRef) string { return in.Module }),
		}, s.listConfig),
		extension.Handle(api.ConfigGet, extension.Options{
			Secret: true, Resources: extension.On("module", func(in api.ConfigGetIn) string { return in.Module }),
		}, s.getVariable),
	}
}

func readCurrentConfig(ctx context.Context, q extension.Queryer, in api.ConfigRef) (compose.Mesh, storedConfig, error) {
	if err := inventory.RequireModule(ctx, q, in.Module); err != nil {
		return compose.Mesh{}, nil, err
	}
	mesh, err := inventory.MeshOf(ctx, q, "")
	if err != nil {
		return mesh, nil, err
	}
	if _, built := mesh.Manifests[in.Module]; in.Previews && !built {
		return mesh, nil, &api.Error{Code: api.CodeNotFound, Message: in.Module + " has not been built yet", Remedy: "mesh build " + in.Module}
	}
	owner := compose.ConfigOwner(in)
	config, err := readConfig(ctx, q, owner, mesh.Configs[owner])
	return mesh, config, err
}

func (s *Secrets) listConfig(ctx context.Context, c *extension.MethodContext, in api.ConfigRef) (api.Config, error) {
	mesh, config, err := readCurrentConfig(ctx, c.Tx, in)
	if err != nil {
		return api.Config{}, err
	}
	out := api.Config{Variables: []api.ConfigVariable{}}
	names, document := slices.Sorted(maps.Keys(config)), mesh.Manifests[in.Module].Document
	unused := unusedVariables(document, names)
	for _, name := range names {
		v := api.ConfigVariable{Name: name, Plain: config[name].Plain, Changed: config[name].Changed}
		v.Shadowed = slices.ContainsFunc(document.Resources, func(r schema.Resource) bool { return r.TakesFromMesh(name) })
		v.Unused = slices.Contains(unused, name) && !v.Shadowed && !in.Previews // each preview has its own Compose file
		if v.Plain {
			if v.Value, err = s.openVariable(compose.ConfigOwner(in), name, config[name]); err != nil {
				return out, err
			}
		}
		out.Variables = append(out.Variables, v)
	}
	if !in.Previews && s.config.DeployedConfigs != nil {
		err = s.markPendingChanges(ctx, c.Tx, in.Module, config, &out)
	}
	return out, err
}

func (s *Secrets) changeConfig(ctx context.Context, c *extension.MethodContext, in api.ConfigChangeIn) (out api.Config, err error) {
	if own, err := inventory.IsOwnModule(ctx, c.Tx, in.Module); own || err != nil {
		return out, cmp.Or[error](err, &api.Error{
			Code: api.CodeInvalidInput, Message: in.Module + " is part of Mesh and takes no config; change its settings with mesh assign --set",
		})
	}
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return out, err
	}
	mesh, config, err := readCurrentConfig(ctx, c.Tx, in.ConfigRef)
	if err != nil {
		return out, err
	}
	if err := s.refuseIneffectiveVariables(ctx, c, mesh.Manifests[in.Module].Document, config, in); err != nil {
		return out, err
	}
	if err := s.refuseBuiltVariables(ctx, c, mesh, config, in); err != nil {
		return out, err
	}
	changed, err := s.editConfig(config, in, c.Caller.Name, c.Clock.Now().UTC())
	if err == nil && changed {
		err = storeConfig(ctx, c.Tx, compose.ConfigOwner(in.ConfigRef), config)
	}
	if err != nil {
		return out, err
	}
	for module := range mesh.Manifests {
		usesIt := module == in.Module
		if in.Previews {
			usesIt = mesh.PreviewOf(module) == in.Module
		}
		if changed && usesIt {
			if err := inventory.InvalidateUsers(ctx, c.Context, c.Tx, module); err != nil {
				return out, err
			}
		}
	}
	return s.listConfig(ctx, c, in.ConfigRef)
}

// editConfig applies a change in place. Setting a variable to its present value changes nothing, and so restarts nothing.
func (s *Secrets) editConfig(config storedConfig, in api.ConfigChangeIn, by string, now time.Time) (changed bool, err error) {
	owner := compose.ConfigOwner(in.ConfigRef)
	for _, name := range in.Unset {
		if _, exists := config[name]; !exists {
			return false, noVariableError(in.ConfigRef, name)
		}
	}
	maps.DeleteFunc(config, func(name string, _ storedVariable) bool { return slices.Contains(in.Unset, name) })
	aead, err := s.newAEAD()
	if err != nil {
		return false, err
	}
	for name, value := range in.Set {
		if old, err := s.openVariable(owner, name, config[name]); err == nil && old == value && config[name].Plain == in.Plain {
			continue
		}
		encrypted := aead.Seal(nil, nil, []byte(value), configAssociatedData(owner, name)) //nolint:gosec // this cipher makes its own nonce
		config[name], changed = storedVariable{ID: rand.Text(), Encrypted: encrypted, Plain: in.Plain, Changed: now, By: by}, true
	}
	var size int
	for _, v := range config {
		size += len(v.Encrypted) - aead.Overhead()
	}
	if len(config) > maxVariables || size > maxConfigBytes {
		return false, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("a config has at most %d variables and %d KiB", maxVariables, maxConfigBytes>>10),
			Remedy: "remove some with mesh config unset, or give a large value as a file with mesh secret give",
		}
	}
	return changed || len(in.Unset) > 0, nil
}

// storeConfig adds a revision and selects it. It deletes the oldest revisions, and the copies that only they had.
func storeConfig(ctx context.Context, tx pgx.Tx, owner string, config storedConfig) error {
	revision, err := store.Value[int](ctx, tx, "store the config of "+owner, `
INSERT INTO mesh.configs (owner, revision, variables) SELECT $1, coalesce(max(revision), 0) + 1, $2 FROM mesh.configs WHERE owner = $1
RETURNING revision`, owner, config)
	if err != nil {
		return err
	}
	if err := deleteConfigs(ctx, tx, owner, revision-configRevisions); err != nil {
		return err
	}
	return inventory.SelectConfig(ctx, tx, owner, revision)
}

// deleteConfigs deletes the revisions of a config up to one, and the copies of the values that only they have.
func deleteConfigs(ctx context.Context, tx pgx.Tx, owner string, upTo int) error {
	return store.Exec(ctx, tx, "delete old configs of "+owner, `
WITH deleted AS (DELETE FROM mesh.configs WHERE owner = $1 AND revision <= $2 RETURNING variables)
DELETE FROM mesh.config_copies WHERE value_id IN (
  SELECT value->>'id' FROM deleted, jsonb_each(variables)
  EXCEPT SELECT value->>'id' FROM mesh.configs, jsonb_each(variables) WHERE owner = $1 AND revision > $2)`, owner, upTo)
}
