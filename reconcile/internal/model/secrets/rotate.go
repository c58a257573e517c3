package secrets

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// rotateSecret generates a new value for a secret, on one node or on all of the module's. The nodes receive
// it with the next push.
func (s *Secrets) rotateSecret(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.SecretRotateIn) (out api.SecretRotateOut, err error) {
	if in.Node != "" {
		return s.rotateOnNode(ctx, c, tx, in, false)
	}
	nodes := map[string]bool{}
	if err := inventory.HoldNodesOf(ctx, tx, in.Module, nodes); err != nil {
		return out, err
	}
	if len(nodes) == 0 {
		return out, &api.Error{Code: api.CodeNotFound, Message: in.Module + " is not assigned to any node", Remedy: "mesh secret ls"}
	}
	if err := s.rotateShared(ctx, tx, in.Module, in.Name); err != nil {
		return out, fmt.Errorf("rotate secret %s of module %s: %w", in.Name, in.Module, err)
	}
	if issuerOf(in.Module, in.Name) != nil {
		if out.Nodes, err = rotateIssuer(ctx, c, tx, in); err != nil {
			return out, err
		}
	}
	for _, in.Node = range slices.Sorted(maps.Keys(nodes)) {
		rotated, err := s.rotateOnNode(ctx, c, tx, in, true)
		if err != nil {
			return out, err
		}
		out.Nodes = append(out.Nodes, rotated.Nodes...)
	}
	slices.Sort(out.Nodes)
	out.Nodes = slices.Compact(out.Nodes)
	out.Next = commandAfterRotation(in, out.Nodes)
	return out, nil
}

// sharedSecretError refuses to give or rotate a shared secret on one node.
func sharedSecretError(verb, module, name string) error {
	return &api.Error{
		Code: api.CodeConflict, Message: fmt.Sprintf("secret %q of %s has one value on all nodes", name, module),
		Remedy: fmt.Sprintf("omit --node: mesh secret %s %s %s", verb, module, name),
	}
}

func (s *Secrets) rotateOnNode(
	ctx context.Context, c *extension.Context, tx pgx.Tx, in api.SecretRotateIn, allNodes bool,
) (api.SecretRotateOut, error) {
	out := api.SecretRotateOut{Nodes: []string{in.Node}}
	mesh, err := inventory.MeshOf(ctx, tx, in.Node)
	if err != nil {
		return out, err
	}
	modules := compose.Resolve(mesh, in.Node).Modules
	at := slices.IndexFunc(modules, func(p compose.Placed) bool { return p.Assignment.Module == in.Module })
	if at < 0 {
		return out, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("%s is not assigned to %s", in.Module, in.Node), Remedy: "mesh secret ls"}
	}
	// Ensure locks the node's registry token before its other secrets. Use the same order, or a concurrent
	// composition deadlocks with the updates below.
	if _, _, err := readAndLockSecret(ctx, tx, in.Node, compose.FoundationModule, schema.ConfigArtifactStore); err != nil {
		return out, err
	}
	document := mesh.On(in.Module, in.Node).Document
	declared, own := document.OwnSecrets[in.Name]
	binding, bound := modules[at].Bindings[in.Name]
	switch {
	case own && declared.Given:
		if declared.Shared {
			in.Node = ""
		}
		return out, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("secret %q of %s is set by an operator and cannot be regenerated", in.Name, in.Module),
			Remedy: compose.SetSecretCommand(in.Module, in.Name, in.Node),
		}
	case declared.Shared && !allNodes:
		return out, sharedSecretError("rotate", in.Module, in.Name)
	case declared.Shared:
	case own && issuerOf(in.Module, in.Name) != nil:
		if !allNodes {
			return out, &api.Error{
				Code:    api.CodeConflict,
				Message: fmt.Sprintf("secret %q of %s has one issuer: rotating it on one node would not revoke the old one", in.Name, in.Module),
				Remedy:  fmt.Sprintf("omit --node: mesh secret rotate %s %s", in.Module, in.Name),
			}
		}
	case own:
		// Clearing the recipient key's fingerprint makes Ensure regenerate the secret, as if the node's
		// sealing key had changed.
		_, err = tx.Exec(ctx, `UPDATE mesh.secrets SET recipient = '', origin = $4 WHERE node = $1 AND module = $2 AND name = $3`,
			in.Node, in.Module, in.Name, OriginGenerated)
	case !slices.Contains(compose.CredentialsUsed(document), in.Name):
		return out, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("module %s has no secret %q", in.Module, in.Name), Remedy: "mesh secret ls"}
	case bound && binding.Token:
		if err = inventory.RevokeTokens(ctx, c, tx, in.Module, in.Node); err == nil {
			err = expireCredential(ctx, tx, in)
		}
	case modules[at].AwaitsDatabase():
		return out, &api.Error{
			Code: api.CodeConflict, Message: in.Module + " is held back: " + api.Messages(modules[at].Blocked), Remedy: "mesh why " + in.Module + " " + in.Node,
		}
	case !bound || binding.Grants == "":
		return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s has no password for %s on %s", in.Module, in.Name, in.Node), Remedy: "mesh secret ls"}
	default:
		err = expireCredential(ctx, tx, in)
	}
	if err != nil {
		return out, fmt.Errorf("rotate secret %s for module %s on node %s: %w", in.Name, in.Module, in.Node, err)
	}
	ensured, err := s.Ensure(ctx, tx, mesh, in.Node)
	if err != nil {
		return out, err
	}
	out.Nodes = append(out.Nodes, ensured.Stale...)
	for _, node := range out.Nodes {
		if err := c.Desired.Invalidate(ctx, tx, node); err != nil {
			return out, err
		}
	}
	return out, nil
}

// expireCredential makes Ensure regenerate a credential, by clearing the record of the inputs that it was generated from.
func expireCredential(ctx context.Context, tx pgx.Tx, in api.SecretRotateIn) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.credentials SET variant = '' WHERE consumer = $1 AND node = $2 AND provision = $3`, in.Module, in.Node, in.Name)
	return err
}
