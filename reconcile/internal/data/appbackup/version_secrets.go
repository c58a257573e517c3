package appbackup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// secretChange lists the secrets that follow a run's data. It has no plaintext.
type secretChange struct {
	Shared  []string        `json:"shared,omitempty"` // names in the backup's version
	Carried []carriedSecret `json:"carried,omitempty"`
	Applied bool            `json:"applied,omitempty"`
	// FromModule is set if the backup is another module's.
	FromModule string `json:"fromModule,omitempty"`
}

// carriedSecret is a value for one node, and the one that it replaces there, if any.
type carriedSecret struct {
	Node     string                   `json:"node"`
	Name     string                   `json:"name"`
	Value    moduleversion.NodeSecret `json:"value"`
	Replaced moduleversion.NodeSecret `json:"replaced,omitzero"`
}

// nodeSecretNames returns the secrets of which a module's deployed versions, or else its newest, have a value for each node.
func (p *planner) nodeSecretNames(module string) (names []string) {
	if len(p.Deployed[module]) == 0 {
		return secrets.NodeSecretNames(p.Mesh.Manifests[module].Document)
	}
	for _, manifest := range p.Deployed[module] {
		names = append(names, secrets.NodeSecretNames(manifest)...)
	}
	return names
}

// restoresSecret reports whether a secret returns to the backup's value although the module has a usable one. node is empty for
// a shared secret. A given secret belongs to the version. A generated one may encrypt any of the data that the node uses, so it
// stays if some of that stays.
func (p *planner) restoresSecret(r *run, node string, given bool) bool {
	if r.Request.WithSecrets {
		return true
	}
	if r.Version.Whole || given || r.Kind != api.RunRestore {
		return r.Version.Whole
	}
	return !slices.ContainsFunc(p.DeployedData(r.Module), func(part api.BackupPart) bool {
		_, keepsReplica := r.Version.Origins[part.Node]
		unaffected := survey.IsFile(part) && (!keepsReplica || (node != "" && node != part.Node))
		return !unaffected && !p.hasReplacement(r, part)
	})
}

// hasReplacement reports whether a run gives the module other data in place of a part.
func (p *planner) hasReplacement(r *run, part api.BackupPart) bool {
	return slices.ContainsFunc(r.Plan, func(s step) bool {
		return s.Action == command.RestoreSwap.Name && slices.ContainsFunc(s.Parts, func(other api.BackupPart) bool {
			if survey.IsFile(part) {
				return s.Node == part.Node && other.String() == part.String()
			}
			return !survey.IsFile(other) && p.ProvisionOf(other.Provider, s.Node) == p.ProvisionOf(part.Provider, part.Node)
		})
	})
}

// noteKeptSecret warns that a restore's data was written with another value of a generated secret.
func (r *run) noteKeptSecret(name string, given bool) {
	if !given && r.Kind == api.RunRestore {
		r.note("secret " + name + " keeps its present value, because some data is not restored; --with-version returns to the backup's")
	}
}

// planSecrets chooses the secrets that follow the data.
func (s *service) planSecrets(ctx context.Context, tx pgx.Tx, p *planner, r *run, record *moduleversion.Record) error {
	for _, secret := range record.Shared {
		same, err := s.Secrets.HasShared(ctx, tx, r.Module, secret)
		if err != nil {
			return err
		}
		if !same && p.restoresSecret(r, "", secret.Given) {
			r.Version.Secrets.Shared = append(r.Version.Secrets.Shared, secret.Name)
			r.noteEarlierSecret(secret.Name)
		} else if !same {
			r.noteKeptSecret(secret.Name, secret.Given)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(r.Version.Origins)) {
		replica := r.replicaWithSecrets(record, node)
		current, err := secrets.ExportNodeSecrets(ctx, tx, record.Manifests[replica.Manifest], node, nil)
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(replica.Secrets)) {
			if !r.Version.Whole && !slices.Contains(p.nodeSecretNames(r.Module), name) {
				continue
			}
			carried := carriedSecret{Node: node, Name: name, Value: replica.Secrets[name], Replaced: current[name]}
			if err := s.planNodeSecret(ctx, tx, p, r, carried); err != nil {
				return err
			}
		}
	}
	return nil
}

// replicaWithSecrets returns the backup's replica whose secrets a node gets, or none. An only replica continues the backup's
// only one, even if no files connect them.
func (r *run) replicaWithSecrets(record *moduleversion.Record, node string) moduleversion.Replica {
	if len(record.Replicas) == 1 && len(r.Version.Origins) == 1 {
		return slices.Collect(maps.Values(record.Replicas))[0]
	}
	return record.Replicas[r.Version.Origins[node]]
}

func (r *run) noteEarlierSecret(name string) {
	if !r.Version.Recreates {
		r.note("the backup has another value of secret " + name + ", which is restored with the data")
	}
}

// planNodeSecret adds a secret to the run, unless the node's present value will do.
func (s *service) planNodeSecret(ctx context.Context, tx pgx.Tx, p *planner, r *run, c carriedSecret) error {
	reseal, err := s.Secrets.ResealRequest(ctx, tx, c.Node, r.Module, c.Name, c.Value)
	if err != nil {
		return err
	}
	in, fingerprint := r.Request, pki.KeyFingerprint(reseal.SealingKey)
	hasValue, canOpen := c.Replaced.Sealed.Recipient == fingerprint, c.Value.Sealed.Recipient == fingerprint
	sealedFor, _ := pki.ParseSealInfo(c.Value.Sealed.Info)
	isNewMachine := sealedFor.Node == c.Node && !canOpen // its value is as new as that of another node
	stays := slices.Contains(p.Assigned[r.Module], c.Node) && (!isNewMachine || r.Kind == api.RunMove)
	resealed, isResealed := findSealed(in.Secrets, reseal.Info)
	switch {
	case hasValue && c.Replaced.ValueID() == c.Value.ValueID():
		return nil
	case hasValue && (stays || c.Value.Given) && !p.restoresSecret(r, c.Node, c.Value.Given):
		r.noteKeptSecret(c.Name, c.Value.Given)
		return nil
	case canOpen && in.FromModule == "": // a value is sealed for one module
	case isResealed && resealed.Recipient == fingerprint:
		c.Value.Sealed = resealed
	case in.NewSecrets, c.Value.Given && (hasValue || len(reseal.Encrypted) == 0): // an operator can give it again
		r.note(fmt.Sprintf("secret %s is not restored on %s; mesh secret ls shows whether it has a value there", c.Name, c.Node))
		return nil
	case in.DryRun && len(reseal.Encrypted) > 0:
		r.Secrets = append(r.Secrets, reseal)
		return nil
	default:
		return r.lockedSecretError(reseal)
	}
	if hasValue && stays {
		r.noteEarlierSecret(c.Name)
	}
	c.Value.Escrowed = nil
	r.Version.Secrets.Carried = append(r.Version.Secrets.Carried, c)
	return nil
}

func findSealed(resealed *api.ResealedSecrets, info string) (schema.Sealed, bool) {
	if resealed != nil {
		if i := slices.IndexFunc(resealed.Sealed, func(sealed schema.Sealed) bool { return sealed.Info == info }); i >= 0 {
			return resealed.Sealed[i], true
		}
	}
	return schema.Sealed{}, false
}

func (r *run) lockedSecretError(secret api.EscrowedSecret) error {
	refusal := secret.Refusal(r.Module)
	switch {
	case len(secret.Encrypted) > 0:
	case r.Kind == api.RunMove:
		refusal.Remedy = "run mesh backup run " + r.Module + ", and then " + refusal.Remedy
	default:
		refusal.Message += ", and the backup has no copy for the recovery key"
		refusal.Remedy = "choose another backup; or, if the data does not depend on the secret, pass --new-secrets"
	}
	return refusal
}

// syncSecrets gives the module the secrets of the data that it has: the run's, or after its undo the previous ones.
func (r runner) syncSecrets(ctx context.Context, tx pgx.Tx) error {
	change := &r.Version.Secrets
	staysChanged := change.Applied && (r.revertFailed() || r.Version.Recreates)
	apply := r.Failure == "" || staysChanged
	if apply == change.Applied || len(change.Shared)+len(change.Carried) == 0 {
		return nil
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	owner := r.Module
	source := r.ID
	if apply {
		if err := r.captureOrWarn(ctx, tx); err != nil { // for the undo, if the run writes no restore point
			return err
		}
		owner = cmp.Or(change.FromModule, r.Module)
		source = r.Backup
	}
	if err := r.importShared(ctx, tx, owner, source); err != nil {
		return err
	}
	for _, c := range change.Carried {
		if !apply {
			c.Value = c.Replaced
		}
		if c.Value.Sealed.Recipient == "" {
			continue
		}
		if err := secrets.ImportNodeSecret(ctx, tx, c.Node, r.Module, c.Name, c.Value); err != nil {
			return err
		}
	}
	change.Applied = apply
	return inventory.InvalidateUsers(ctx, r.c, tx, r.Module)
}

// importShared gives the run's shared secrets the values that they have in a backup.
func (r runner) importShared(ctx context.Context, tx pgx.Tx, owner, backup string) error {
	record, err := r.readVersion(ctx, tx, owner, backup)
	if err != nil {
		return err
	}
	if record == nil {
		return nil
	}
	for _, secret := range record.Shared {
		if slices.Contains(r.Version.Secrets.Shared, secret.Name) {
			if err := r.service.Secrets.ImportShared(ctx, tx, r.Module, secret); err != nil {
				return err
			}
		}
	}
	return nil
}
