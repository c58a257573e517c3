package genesis

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/mesh-control/mesh/genesis/internal/preflight"
	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// checkPrivateRange validates in.PrivateRange before anything is installed.
func (in *installSteps) checkPrivateRange() error {
	if in.PrivateRange == "" {
		return nil
	}
	network, err := schema.ParsePrivateRange(in.PrivateRange)
	if err != nil {
		return fmt.Errorf("--private-range: %w", err)
	}
	if address, err := netip.ParseAddr(in.Address); err == nil && network.Contains(address) {
		return fmt.Errorf("--private-range %s contains --address %s: choose a range that none of your machines uses", network, address)
	}
	return nil
}

// setPrivateRange gives the running controller in.PrivateRange, if it is set.
func (in *installSteps) setPrivateRange(ctx context.Context, client api.Caller) error {
	if in.PrivateRange == "" {
		return nil
	}
	if _, err := api.NetworkSet.Do(ctx, client, api.Network{Range: in.PrivateRange}); err != nil {
		return fmt.Errorf("set the range of the private network: %w", err)
	}
	return nil
}

// checkDomain validates in.Domain before anything is installed.
func (in *installSteps) checkDomain() error {
	if err := schema.CheckHostName(in.Domain); in.Domain != "" && err != nil {
		return fmt.Errorf("--domain: %w", err)
	}
	return nil
}

// setDomain gives the running controller in.Domain, if it is set.
func (in *installSteps) setDomain(ctx context.Context, client api.Caller) error {
	if in.Domain == "" {
		return nil
	}
	if _, err := api.DomainDefault.Do(ctx, client, api.DomainDefaultIn{Domain: in.Domain}); err != nil {
		return fmt.Errorf("set the default domain: %w", err)
	}
	return nil
}

// withGoProxyAllowed calls build while the firewall lets containers reach the installer's Go module proxy. No host maintains
// that rule yet.
func (in *installSteps) withGoProxyAllowed(ctx context.Context, build func(context.Context) (string, error)) (string, error) {
	address, err := netip.ParseAddr(in.Address)
	if err != nil {
		return "", err
	}
	chain := preflight.InstallerChain(in.Layout())
	if err := chain.Allow(ctx, []netfilter.Destination{{Address: address, Protocol: "tcp", Number: in.Ports.Git}}); err != nil {
		fmt.Fprintf(in.Out, "      warning: %v\n", err) // the operator's own rules may suffice
	}
	note, err := build(ctx)
	return note, errors.Join(err, chain.Remove(context.WithoutCancel(ctx)))
}
