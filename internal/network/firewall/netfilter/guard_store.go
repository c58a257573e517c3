package netfilter

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/network/firewall"
)

func guardFile(state string) string { return filepath.Join(state, "firewall.json") }

// SaveGuard stores a guard in a host's state directory, for [RestoreGuard].
func SaveGuard(state string, g firewall.Guard) error { return files.WriteJSON(guardFile(state), g) }

// RestoreGuard enforces and returns the stored guard. It does nothing if there is none.
func RestoreGuard(ctx context.Context, state string) (g firewall.Guard, _ error) {
	err := files.ReadJSON(guardFile(state), &g)
	if errors.Is(err, fs.ErrNotExist) {
		return g, nil
	}
	if err != nil {
		return firewall.Guard{}, fmt.Errorf("read the rules for the internal ports: %w", err)
	}
	closeErr := GuardTableOf(state).Enforce(g)
	if len(g.Public) == 0 {
		return g, closeErr
	}
	return g, errors.Join(closeErr, MirrorOf(state).Enforce(ctx, g))
}

// RemoveGuard deletes the stored guard and its rules.
func RemoveGuard(ctx context.Context, state string) error {
	if _, err := os.Stat(guardFile(state)); err == nil { // a host without a guard calls this often, and must not run iptables each time
		if err := MirrorOf(state).Enforce(ctx, firewall.Guard{}); err != nil {
			return err
		}
	}
	return errors.Join(os.RemoveAll(guardFile(state)), GuardTableOf(state).Remove())
}
