package iam_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// Every API method is called with each built-in role. A role without the method's IAM action must get a
// permission error, and any other role must reach the handler.
func TestBuiltInRolePermissions(t *testing.T) {
	m := reconciletest.New(t)
	table, err := os.ReadFile("../../../methods.txt")
	if err != nil {
		t.Fatal(err)
	}
	roles := []string{"admin", "viewer", "builder", "deployer", "maintainer"}
	for _, role := range roles {
		reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: role, Grants: []api.Grant{{Role: role}}})
	}
	tried := 0
	for line := range strings.Lines(string(table)) {
		route, action, _ := strings.Cut(strings.TrimSpace(line), " ")
		if slices.Contains([]string{"nodes/join", "nodes/admit", "nodes/downloadHost", "backups/download", "backups/write"}, route) {
			continue // skip: the first four are authorised by a token, signature or ticket instead of a role, and a backup would stream the whole database
		}
		own := slices.Contains([]string{"builds/watch", "commands/watch", "commands/cancel", "signin/link"}, route)
		for _, role := range roles {
			may := own || slices.Contains(iam.RolesFor(action), role)
			timeout := time.Minute
			if may {
				timeout = 100 * time.Millisecond // some handlers long-poll
			}
			// The body is decoded before the permission check, so send one that every method can decode.
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, err := m.Host.Invoke(ctx, extension.Caller{Name: role}, route, []byte(`{}`))
			cancel()
			var refusal *api.Error
			forbidden := errors.As(err, &refusal) && refusal.Code == api.CodeForbidden && strings.Contains(refusal.Message, role+" lacks permission "+action)
			if forbidden == may {
				t.Errorf("%s as %s = %v, want allowed = %t", route, role, err, may)
			}
			tried++
		}
	}
	if tried < 300 {
		t.Errorf("only %d calls were tried", tried)
	}
	// The builder role must not push, access secrets or change assignments.
	for _, call := range []string{
		"delivery/push", "delivery/rollback", "rollouts/start", "secrets/list", "secrets/give", "assignments/add", "assignments/remove", "resources/exec",
	} {
		_, err := m.Host.Invoke(t.Context(), extension.Caller{Name: "builder"}, call, []byte(`{}`))
		var refusal *api.Error
		if !errors.As(err, &refusal) || refusal.Code != api.CodeForbidden {
			t.Errorf("%s as builder = %v, want forbidden", call, err)
		}
	}
}
