package iam

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// ErrNoMappedGroup is returned by [PutMember] if none of the groups has a role.
var ErrNoMappedGroup = errors.New("no group is mapped to a role")

// PutMember creates or updates a member: an operator who signs in through an identity provider and has exactly
// the roles that are mapped to groups. It fails if name belongs to another kind of operator.
//
// A member's token is random and discarded, so it cannot be used with the API. Because a member expires, it
// counts as an approver until then, but never as the last administrator.
func PutMember(ctx context.Context, tx pgx.Tx, name string, groups []string, expires time.Time) error {
	if err := lockGrants(ctx, tx); err != nil {
		return err
	}
	var mapped bool
	if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.group_grants WHERE group_name = ANY ($1))`, groups).Scan(&mapped); err != nil {
		return fmt.Errorf("look up the roles of %s: %w", name, err)
	}
	if !mapped {
		return ErrNoMappedGroup
	}
	added, err := extension.AddOperator(ctx, tx, name, rand.Text()+rand.Text(), &expires)
	if err != nil {
		return err
	}
	sql := `UPDATE mesh.group_members SET groups = $2 WHERE operator = $1`
	if added {
		sql = `INSERT INTO mesh.group_members (operator, groups) VALUES ($1, $2)`
	}
	stored, err := tx.Exec(ctx, sql, name, groups)
	if err != nil {
		return fmt.Errorf("store the groups of %s: %w", name, err)
	}
	if stored.RowsAffected() == 0 {
		return &api.Error{
			Code: api.CodeConflict, Message: "the name " + name + " belongs to an operator with a token", Remedy: "ask an administrator to remove that operator",
		}
	}
	if err := extension.SetOperatorExpiry(ctx, tx, name, expires); err != nil {
		return err
	}
	return deriveGrants(ctx, tx, []string{name})
}

// deriveGrants replaces the members' grants with those of their groups. The caller must hold lockGrants.
func deriveGrants(ctx context.Context, tx pgx.Tx, members []string) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.grants WHERE operator = ANY ($1)`, members); err != nil {
		return fmt.Errorf("clear the roles of group members: %w", err)
	}
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.grants (operator, role, scope, granted_by)
SELECT m.operator, g.role, g.scope, g.granted_by FROM mesh.group_members m JOIN mesh.group_grants g ON g.group_name = ANY (m.groups)
WHERE m.operator = ANY ($1) ON CONFLICT DO NOTHING`, members)
	if err != nil {
		return fmt.Errorf("grant roles to group members: %w", err)
	}
	return nil
}

// RemoveMember removes the named operator if [PutMember] created it.
func RemoveMember(ctx context.Context, tx pgx.Tx, name string) error {
	_, err := removeMembers(ctx, tx, `SELECT operator FROM mesh.group_members WHERE operator = $1`, name)
	return err
}

// RemoveAllMembers removes every operator that [PutMember] created. The group mappings remain.
func RemoveAllMembers(ctx context.Context, tx pgx.Tx) error {
	_, err := removeMembers(ctx, tx, `SELECT operator FROM mesh.group_members`)
	return err
}

func pruneExpiredMembers(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (more bool, err error) {
	removed, err := removeMembers(ctx, tx, `
SELECT o.name FROM mesh.group_members m JOIN mesh.operators o ON o.name = m.operator WHERE o.expires <= mesh.mesh_now() LIMIT $1`, limits.Batch)
	return removed == limits.Batch, err
}

// removeMembers removes the operators whose names the query returns, and reports how many there were.
func removeMembers(ctx context.Context, tx pgx.Tx, sql string, args ...any) (int, error) {
	if err := lockGrants(ctx, tx); err != nil {
		return 0, err
	}
	names, err := queryNames(ctx, tx, sql, args...)
	if err != nil {
		return 0, fmt.Errorf("list the group members to remove: %w", err)
	}
	for _, name := range names {
		if err := extension.RemoveOperator(ctx, tx, name); err != nil {
			return 0, err
		}
	}
	return len(names), nil
}

// checkNotMember returns a CONFLICT error for a member, whose roles and credentials come from the identity
// provider.
func checkNotMember(ctx context.Context, tx pgx.Tx, name string) error {
	var member bool
	if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.group_members WHERE operator = $1)`, name).Scan(&member); err != nil {
		return fmt.Errorf("read operator %s: %w", name, err)
	}
	if member {
		return &api.Error{
			Code: api.CodeConflict, Message: name + " signs in with OIDC: it has no token, and its roles come from its groups",
			Remedy: "change a group's roles with mesh oidc grant and mesh oidc revoke, or create an operator with a token with mesh operator add",
		}
	}
	return nil
}
