package bmc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/stmcginnis/gofish"
	"github.com/stmcginnis/gofish/schemas"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

type redfishSession struct {
	client *gofish.APIClient
	system *schemas.ComputerSystem
}

// loginCheck turns a rejected login into ErrLogin, which gofish would flatten into the text of a collection's error.
type loginCheck struct {
	http.RoundTripper
	rejected bool
}

func (l *loginCheck) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := l.RoundTripper.RoundTrip(r)
	if err == nil && response.StatusCode == http.StatusUnauthorized {
		l.rejected = true
	}
	return response, err
}

func openRedfish(ctx context.Context, address *url.URL, fingerprint string, login netboot.Login) (session, error) {
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true} // a compressed response may have an ETag that no request matches
	if fingerprint != "" {
		transport.TLSClientConfig = netboot.PinnedTLS(fingerprint)
	}
	check := &loginCheck{RoundTripper: transport}
	client, err := gofish.ConnectContext(ctx, gofish.ClientConfig{
		Endpoint: "https://" + address.Host, Username: login.User, Password: login.Password, BasicAuth: true,
		HTTPClient: &http.Client{Transport: check, Timeout: 30 * time.Second, CheckRedirect: func(r *http.Request, via []*http.Request) error {
			if r.URL.Scheme != "https" || r.URL.Host != address.Host || len(via) > 5 {
				return errors.New("refused a redirect, which could reveal the password")
			}
			return nil
		}},
	})
	s := &redfishSession{client: client}
	if err == nil {
		s.system, err = findSystem(client, address)
	}
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return nil, fmt.Errorf("%w; if this is the BMC's own certificate, add the machine with --bmc-fingerprint %s",
			untrusted.Err, pki.Fingerprint(untrusted.UnverifiedCertificates[0]))
	}
	switch {
	case check.rejected:
		return nil, ErrLogin
	case err != nil:
		return nil, err
	}
	return s, nil
}

func findSystem(client *gofish.APIClient, address *url.URL) (*schemas.ComputerSystem, error) {
	if address.Path != "" {
		return schemas.GetComputerSystem(client, address.Path)
	}
	systems, err := client.Service.Systems()
	switch {
	case err != nil:
		return nil, err
	case len(systems) == 0:
		return nil, errors.New("the BMC lists no system")
	case len(systems) > 1:
		return nil, fmt.Errorf("the BMC has %d systems; name one, as in --bmc %s%s", len(systems), address, systems[0].ODataID)
	}
	return systems[0], nil
}

func (s *redfishSession) uuids(context.Context) []string { return []string{s.system.UUID} }

func (s *redfishSession) isOn(context.Context) (bool, error) {
	system, err := schemas.GetComputerSystem(s.client, s.system.ODataID)
	if err != nil {
		return false, err
	}
	s.system = system // its ETag may have changed
	if system.PowerState == "" {
		return false, errors.New("the BMC reports no power state")
	}
	return system.PowerState != schemas.OffPowerState, nil
}

func (s *redfishSession) setPower(_ context.Context, on bool) error {
	kind := schemas.ForceOffResetType
	if on {
		kind = schemas.OnResetType
	}
	_, err := s.system.Reset(kind)
	if refusalStatus(err) != http.StatusPreconditionFailed {
		return err
	}
	s.system.DisableEtagMatch(true) // Dell's iDRAC 10 refuses If-Match in an action
	defer s.system.DisableEtagMatch(false)
	_, err = s.system.Reset(kind)
	return err
}

// bootFromNetworkOnce leaves the boot mode to the machine, which knows it. If the system refuses the override, as in Dell's iDRAC 10,
// gofish writes it to the system's settings resource.
func (s *redfishSession) bootFromNetworkOnce(context.Context, string) error {
	return s.system.SetBoot(&schemas.Boot{
		BootSourceOverrideEnabled: schemas.OnceBootSourceOverrideEnabled, BootSourceOverrideTarget: schemas.PxeBootSource,
	})
}

// refusalStatus returns the HTTP status of a BMC's error, or 0.
func refusalStatus(err error) int {
	if refusal, ok := errors.AsType[*schemas.Error](err); ok {
		return refusal.HTTPReturnedStatusCode
	}
	return 0
}

func (s *redfishSession) close(context.Context) {}
