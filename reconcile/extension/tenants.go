package extension

import (
	"context"
	"errors"
	"fmt"
)

// runTenantDeletedHooks calls every extension's TenantDeleted hook, even if one fails. A hook that returned
// Done in an earlier run is called again, because its extension may have stored more data for the tenant
// since then.
func (h *Host) runTenantDeletedHooks(ctx context.Context, tenant string) (string, error) {
	outcome := Done
	var failures []error
	for _, e := range h.extensions {
		if e.TenantDeleted == nil {
			continue
		}
		result, err := h.callTenantDeleted(ctx, e, tenant)
		if err != nil {
			failures = append(failures, fmt.Errorf("extension %s: %w", e.Name, err))
		}
		if result != Done {
			outcome = SyncAgain
		}
	}
	return outcome, errors.Join(failures...)
}

func (h *Host) callTenantDeleted(ctx context.Context, e Extension, tenant string) (outcome string, err error) {
	defer recoverAsError(&err)
	return e.TenantDeleted(ctx, h.contexts[e.Name], tenant)
}
