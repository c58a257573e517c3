package secrets

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// rotate makes another value of a generated secret, sealed to everybody who has to know it
// before it answers. Nobody is told before a push.
func (s *Secrets) rotate(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.SecretRotateIn) (api.SecretRotateOut, error) {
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
	document := mesh.On(in.Module, in.Node).Document
	declared, own := document.OwnSecrets[in.Name]
	binding, bound := modules[at].Bindings[in.Name]
	switch {
	case own && declared.Given:
		return out, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("secret %q of %s is given from outside: the mesh cannot make another", in.Name, in.Module),
			Remedy: compose.GiveAgain(in.Module, in.Name, in.Node),
		}
	case own:
		// Like one that was sealed to a key the node no longer has.
		_, err = tx.Exec(ctx, `UPDATE mesh.secrets SET recipient = '', origin = $4 WHERE node = $1 AND module = $2 AND name = $3`, in.Node, in.Module, in.Name, OriginGenerated)
	case !slices.Contains(compose.CredentialsUsed(document), in.Name):
		return out, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("module %s has no secret %q", in.Module, in.Name), Remedy: "mesh secret ls"}
	case bound && binding.Token:
		return out, &api.Error{
			Code:    api.CodeConflict,
			Message: fmt.Sprintf("the credential of %s for %s is a token that is believed by its signature: another one would not end it", in.Module, in.Name),
			Remedy:  "see docs/secrets.md for what it allows",
		}
	case !bound || binding.Grants == "":
		return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s has no password for %s on %s", in.Module, in.Name, in.Node), Remedy: "mesh secret ls"}
	default:
		// Another variant is what a credential is made anew for.
		_, err = tx.Exec(ctx, `UPDATE mesh.credentials SET variant = '' WHERE consumer = $1 AND node = $2 AND provision = $3`, in.Module, in.Node, in.Name)
	}
	if err != nil {
		return out, fmt.Errorf("rotate %s of %s on %s: %w", in.Name, in.Module, in.Node, err)
	}
	kept, err := s.Ensure(ctx, tx, mesh, in.Node)
	if err != nil {
		return out, err
	}
	out.Nodes = append(out.Nodes, kept.Stale...)
	for _, node := range out.Nodes {
		if err := c.Desired.Invalidate(ctx, tx, node); err != nil {
			return out, err
		}
	}
	return out, nil
}
