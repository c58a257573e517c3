// Package bmc controls a machine's power through its baseboard management controller, by Redfish or IPMI 2.0.
package bmc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	timeout      = 90 * time.Second
	pollInterval = 500 * time.Millisecond
)

// ErrLogin means that the BMC rejected the account.
var ErrLogin = errors.New("the BMC rejected the user or password; correct them with mesh machine add")

// session is a connection to a BMC.
type session interface {
	// uuids returns the possible readings of the system's UUID, or none if the BMC does not report it.
	uuids(ctx context.Context) []string
	isOn(ctx context.Context) (bool, error)
	setPower(ctx context.Context, on bool) error
	bootFromNetworkOnce(ctx context.Context, firmware string) error
	close(ctx context.Context)
}

// Do performs a request, and returns the power state once the BMC reports it. It refuses a system whose UUID is ownUUID or
// another node's.
func Do(ctx context.Context, in netboot.PowerIn, login netboot.Login, ownUUID string) (api.MachinePower, error) {
	address, err := netboot.ParseBMC(in.BMC)
	if err != nil {
		return api.MachinePower{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var s session
	if address.Scheme == netboot.Redfish {
		s, err = openRedfish(ctx, address, in.Fingerprint, login)
	} else {
		s, err = openIPMI(ctx, address, login)
	}
	if err != nil {
		return api.MachinePower{}, fmt.Errorf("connect to %s: %w", in.BMC, err)
	}
	defer s.close(ctx)
	for _, uuid := range s.uuids(ctx) {
		switch uuid = netboot.UniqueUUID(uuid); {
		case uuid == "":
		case uuid == netboot.UniqueUUID(ownUUID):
			return api.MachinePower{}, fmt.Errorf("%s is the site's own BMC, and a site never acts on itself", in.BMC)
		case in.Nodes[uuid] != "":
			return api.MachinePower{}, fmt.Errorf("%s is the BMC of node %s; correct the address with mesh machine add, or add the machine under that name",
				in.BMC, in.Nodes[uuid])
		}
	}
	on, err := perform(ctx, s, in)
	switch {
	case err != nil:
		return api.MachinePower{}, fmt.Errorf("%s: power %s: %w", in.BMC, in.Action, err)
	case on:
		return api.MachinePower{Power: api.PowerOn}, nil
	}
	return api.MachinePower{Power: api.PowerOff}, nil
}

// perform restarts a machine by turning it off and on, because BMCs differ in the resets that they support.
func perform(ctx context.Context, s session, in netboot.PowerIn) (on bool, err error) {
	switch in.Action {
	case api.PowerStatus:
		return s.isOn(ctx)
	case api.PowerOn, api.PowerOff:
		return in.Action == api.PowerOn, switchPower(ctx, s, in.Action == api.PowerOn)
	case api.PowerCycle, netboot.PowerNetboot:
		if err = switchPower(ctx, s, false); err == nil && in.Action == netboot.PowerNetboot {
			err = s.bootFromNetworkOnce(ctx, in.Firmware)
		}
		if err != nil {
			return false, err
		}
		return true, switchPower(ctx, s, true)
	}
	return false, errors.New("unknown action")
}

func switchPower(ctx context.Context, s session, want bool) error {
	for requested := false; ; requested = true {
		on, err := s.isOn(ctx)
		switch {
		case err != nil || on == want:
			return err
		case !requested:
			if err := s.setPower(ctx, want); err != nil {
				return err
			}
		case !backoff.Sleep(ctx, pollInterval):
			return errors.New("timed out: the BMC accepted the request, but the power state did not change")
		}
	}
}
