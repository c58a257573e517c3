package extension

import (
	"context"
	"errors"
	"fmt"
)

// runTenantDeletedHooks calls every extension's TenantDeleted hook, even if one fails. A retry calls all the
// hooks again, because an extension that had finished may since have stored new data for the tenant.
func (h *Host) runTenantDeletedHooks(ctx context.Context, tenant string) (string, error) {
	outcome := Done
	var failures []error
	for _, e := range h.extensions {
		if e.TenantDeleted == nil {
			continue
		}
		result, err := h.runTenantDeletedHook(ctx, e, tenant)
		if err != nil {
			failures = append(failures, fmt.Errorf("run tenant deletion hook of extension %s: %w", e.Name, err))
		}
		if result != Done {
			outcome = SyncAgain
		}
	}
	return outcome, errors.Join(failures...)
}

func (h *Host) runTenantDeletedHook(ctx context.Context, e Extension, tenant string) (outcome string, err error) {
	defer recoverAsError(&err)
	return e.TenantDeleted(ctx, h.contexts[e.Name], tenant)
}
