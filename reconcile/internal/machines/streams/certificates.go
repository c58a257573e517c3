package streams

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	certificateValidity = 5 * time.Minute
	// clockSkew is how far a guest's clock may be behind the controller's.
	clockSkew = time.Minute
)

func (t *Streams) authority() (ssh.Signer, error) {
	if t.config.Key == nil {
		return nil, &api.Error{Code: api.CodeUnsupported, Message: "the controller has no key to sign SSH certificates with"}
	}
	return ssh.NewSignerFromKey(t.config.Key)
}

// signCertificate certifies a public key for one principal, and publishes the serial number, which sshd logs at each login.
func (t *Streams) signCertificate(
	ctx context.Context, c *extension.MethodContext, subject extension.Resource, principal, publicKey string,
) (api.SSHCertificate, error) {
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(publicKey))
	if _, isCertificate := key.(*ssh.Certificate); err != nil || isCertificate {
		return api.SSHCertificate{}, &api.Error{Code: api.CodeInvalidInput, Message: "publicKey must be an SSH public key, such as ssh-ed25519 AAAA…"}
	}
	authority, err := t.authority()
	if err != nil {
		return api.SSHCertificate{}, err
	}
	var serial [8]byte
	_, _ = rand.Read(serial[2:]) // six bytes, so that any JSON reader gets the exact number
	now := c.Clock.Now().UTC().Truncate(time.Second)
	out := api.SSHCertificate{Principal: principal, Expires: now.Add(certificateValidity)}
	certificate := &ssh.Certificate{
		Key: key, Serial: binary.BigEndian.Uint64(serial[:]), CertType: ssh.UserCert, KeyId: c.Caller.Name, ValidPrincipals: []string{principal},
		ValidAfter: uint64(now.Add(-clockSkew).Unix()), ValidBefore: uint64(out.Expires.Unix()),
		Extensions: map[string]string{"permit-pty": "", "permit-port-forwarding": "", "permit-agent-forwarding": ""},
	}
	if err := certificate.SignCert(rand.Reader, authority); err != nil {
		return out, fmt.Errorf("sign an SSH certificate for %s: %w", principal, err)
	}
	out.Certificate = formatKey(certificate)
	return out, c.Events.Publish(ctx, c.Tx, extension.Event{Type: "ssh.signed", Subject: subject, Data: map[string]any{
		"by": c.Caller.Name, "principal": principal, "serial": certificate.Serial, "expires": out.Expires,
	}})
}

func formatKey(key ssh.PublicKey) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}
