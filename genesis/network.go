package genesis

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// checkPrivateRange validates a range for the private network before anything is installed. An empty text
// selects the default.
func (in *Installer) checkPrivateRange(text string) error {
	if text == "" {
		return nil
	}
	network, err := schema.ParsePrivateRange(text)
	if err != nil {
		return fmt.Errorf("--private-range: %w", err)
	}
	if address, err := netip.ParseAddr(in.Address); err == nil && network.Contains(address) {
		return fmt.Errorf("--private-range %s contains --address %s: choose a range that none of your machines uses", network, address)
	}
	return nil
}

// setPrivateRange gives the running controller the range of the private network, unless text is empty.
func setPrivateRange(ctx context.Context, client api.Caller, text string) error {
	if text == "" {
		return nil
	}
	if _, err := api.NetworkSet.Do(ctx, client, api.Network{Range: text}); err != nil {
		return fmt.Errorf("set the range of the private network: %w", err)
	}
	return nil
}
