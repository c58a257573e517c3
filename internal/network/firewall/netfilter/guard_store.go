package netfilter

import (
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
func RestoreGuard(state string) (g firewall.Guard, _ error) {
	err := files.ReadJSON(guardFile(state), &g)
	if errors.Is(err, fs.ErrNotExist) {
		return g, nil
	}
	if err != nil {
		return firewall.Guard{}, fmt.Errorf("read the rules for the internal ports: %w", err)
	}
	return g, GuardTableOf(state).Enforce(g)
}

// RemoveGuard deletes the stored guard and its table.
func RemoveGuard(state string) error {
	return errors.Join(os.RemoveAll(guardFile(state)), GuardTableOf(state).Remove())
}
