package routing

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

const (
	minPasswordLength = 8 // the ingress limits attempts only for each client
	maxLoginLength    = 256
)

func passwordSecret(id string) extension.Secret {
	return extension.Secret{Name: "password/" + id}
}

// readPasswords includes those that have been removed but may still be deployed.
func (s *meshState) readPasswords(ctx context.Context, q extension.Queryer) error {
	return q.QueryRow(ctx, `SELECT jsonb_agg(jsonb_build_object('id', id, 'user', username, 'salt', salt) ORDER BY id) FROM mesh.operator_passwords`).
		Scan(&s.passwords)
}

func protectRoutes(ctx context.Context, c *extension.MethodContext, in api.RouteProtectIn) (out api.RoutePasswordOut, err error) {
	var ids []string
	if in.Conditions != nil {
		if out.RouteSelector, ids, err = putConditions(ctx, c, in.RouteSelector, *in.Conditions); err != nil {
			return out, err
		}
	}
	if in.Conditions == nil || in.User+in.Password != "" {
		if out.RoutePassword, err = putPassword(ctx, c, in); err != nil {
			return out, err
		}
		ids = append(ids, out.ID)
	}
	mesh, err := inventory.MeshOf(ctx, c.Tx, "")
	if err != nil {
		return out, err
	}
	in.RouteSelector = out.RouteSelector
	if err := checkSelector(ctx, c.Tx, mesh, in.RouteSelector); err != nil {
		return out, err
	}
	out.Pending, err = modulesAwaiting(ctx, c.Tx, mesh, func(next schema.Route) bool { return requiresAny(next, ids) })
	if err != nil {
		return out, err
	}
	if out.Warnings, err = warnAboutProtection(ctx, c.Tx, in); err != nil {
		return out, err
	}
	return out, enqueueSync(ctx, c.Context, c.Tx)
}

func putPassword(ctx context.Context, c *extension.MethodContext, in api.RouteProtectIn) (api.RoutePassword, error) {
	if problem := checkLogin(in.User, in.Password); problem != "" {
		return api.RoutePassword{}, invalid(problem, "")
	}
	salt := rand.Text()
	stored, err := inventory.ProtectRoutes(ctx, c.Context, c.Tx, in.RouteSelector, in.User, salt)
	if err != nil {
		return stored, err
	}
	return stored, c.Secrets.Put(ctx, c.Tx, passwordSecret(stored.ID), []byte(control.HashPassword(salt, in.Password)))
}

func unprotectRoutes(ctx context.Context, c *extension.MethodContext, in api.RouteSelector) (out api.RoutePasswordOut, err error) {
	out.RoutePassword, err = inventory.UnprotectRoutes(ctx, c.Context, c.Tx, in)
	ids := []string{out.ID}
	if api.HasCode(err, api.CodeNotFound) {
		ids, err = openCopies(ctx, c, out.RouteSelector, protection.Password, err)
	}
	if err != nil {
		return out, err
	}
	out.Pending, err = modulesLosing(ctx, c.Tx, ids)
	return out, err
}

// checkLogin returns why browsers could not send a login, or "". It quotes nothing.
func checkLogin(user, password string) string {
	isLine := func(text string) bool {
		return len(text) <= maxLoginLength && utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl)
	}
	switch {
	case user == "" || !isLine(user) || strings.Contains(user, ":"):
		return fmt.Sprintf("the user name must be one line of 1 to %d bytes, without a colon", maxLoginLength)
	case utf8.RuneCountInString(password) < minPasswordLength || !isLine(password):
		return fmt.Sprintf("the password must be one line of at least %d characters and at most %d bytes", minPasswordLength, maxLoginLength)
	}
	return ""
}

// prune deletes the passwords, conditions and certificates that no route needs.
func prune(ctx context.Context, c *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	ids, err := inventory.DeleteUnusedPasswords(ctx, tx)
	if err != nil {
		return false, err
	}
	for _, id := range ids {
		if err := c.Secrets.Delete(ctx, tx, passwordSecret(id)); err != nil {
			return false, err
		}
	}
	return pruneCertificates(ctx, c, tx, limits)
}
