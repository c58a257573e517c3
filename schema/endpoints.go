package schema

import (
	"net/url"
	"strings"
)

// SystemCA, in place of a CA certificate, selects the public CAs that the machine trusts.
const SystemCA = "system"

// ConfigBroker is the key in [HostSection.Config] whose value is a [Broker]. It overrides the broker that the host was
// given when it joined. Older hosts ignore it.
const ConfigBroker = "broker"

// Broker specifies where hosts and builders connect. A server is accepted if it matches Fingerprint or CA.
type Broker struct {
	Addresses   string `json:"addresses,omitempty"`   // host:port of every server, separated by spaces
	Fingerprint string `json:"fingerprint,omitempty"` // pins, separated by spaces
	CA          string `json:"ca,omitempty"`          // PEM certificates, or [SystemCA]
}

// Credential returns the credential of an account on this broker.
func (b Broker) Credential(account *url.Userinfo) Credential {
	first, further, _ := strings.Cut(b.Addresses, " ")
	u := url.URL{Scheme: "amqps", User: account, Host: first, Path: "/"}
	return Credential{URL: u.String(), Addresses: further, Fingerprint: b.Fingerprint, CA: b.CA}
}
