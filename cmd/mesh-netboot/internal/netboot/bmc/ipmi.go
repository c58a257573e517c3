package bmc

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/bougou/go-ipmi/pkg/client"
	"github.com/bougou/go-ipmi/pkg/command/chassis"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
)

type ipmiSession struct{ client *client.Client }

func openIPMI(ctx context.Context, address *url.URL, login netboot.Login) (session, error) {
	port, err := strconv.Atoi(cmp.Or(address.Port(), "623"))
	if err != nil {
		return nil, err
	}
	c, err := client.NewClient(address.Hostname(), port, login.User, login.Password)
	if err != nil {
		return nil, err
	}
	// These two suites authenticate and encrypt. The library would fall back to suite 0, which checks no password.
	s := ipmiSession{c.WithCipherSuiteID(types.CipherSuiteID17, types.CipherSuiteID3).WithMaxPrivilegeLevel(types.PrivilegeLevelOperator)}
	if err := c.Connect(ctx); err != nil {
		s.close(ctx)
		if strings.Contains(err.Error(), client.ErrRAKPAuthentication.Error()) { // the library does not wrap it; only the wording depends on this
			return nil, ErrLogin
		}
		return nil, fmt.Errorf("check the address, the user and that IPMI over LAN is enabled: %w", err)
	}
	return s, nil
}

// uuids tries each byte order, because vendors disagree on it.
func (s ipmiSession) uuids(ctx context.Context) (readings []string) {
	response, err := s.client.GetSystemGUID(ctx)
	if err != nil { // the command is optional
		return nil
	}
	for _, order := range []types.GUIDMode{types.GUIDModeSMBIOS, types.GUIDModeIPMI, types.GUIDModeRFC4122} {
		if uuid, err := types.ParseGUID(response.GUID[:], order); err == nil {
			readings = append(readings, uuid.String())
		}
	}
	return readings
}

func (s ipmiSession) isOn(ctx context.Context) (bool, error) {
	status, err := s.client.GetChassisStatus(ctx)
	if err != nil {
		return false, err
	}
	return status.PowerIsOn, nil
}

func (s ipmiSession) setPower(ctx context.Context, on bool) error {
	control := chassis.ChassisControlPowerDown
	if on {
		control = chassis.ChassisControlPowerUp
	}
	_, err := s.client.ChassisControl(ctx, control)
	return err
}

// bootFromNetworkOnce must specify a boot mode. If the machine has never asked the site, it assumes UEFI.
func (s ipmiSession) bootFromNetworkOnce(ctx context.Context, firmware string) error {
	return s.client.SetBootDevice(ctx, types.BootDeviceSelectorForcePXE, types.BIOSBootType(firmware != api.FirmwareBIOS), false)
}

func (s ipmiSession) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = s.client.Close(ctx) // the BMC ends an idle session itself
}
