package git

import (
	"bytes"
	"cmp"
	"errors"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing/transport"
	githttp "github.com/go-git/go-git/v5/plumbing/transport/http"
	"golang.org/x/crypto/ssh"

	"github.com/mesh-control/mesh/schema"
)

// Credential grants read access to a private repository. A nil *Credential means anonymous access.
type Credential = schema.RepositoryCredential

// defaultUser is used if neither the credential nor the URL specifies a user.
const defaultUser = "git"

var errHostKey = errors.New("the server's host key does not match any pinned key")

// CheckCredential validates an SSH credential without connecting. It rejects an unusable private key and
// missing or malformed host keys.
func CheckCredential(c *Credential) error {
	if c == nil || c.PrivateKey == "" {
		return nil
	}
	_, err := sshConfig("", c)
	return err
}

// basicAuth returns the HTTP authentication for c, or nil if c is not a password credential.
func basicAuth(c *Credential) transport.AuthMethod {
	if c == nil || c.Password == "" || c.PrivateKey != "" {
		return nil
	}
	return &githttp.BasicAuth{Username: cmp.Or(c.User, defaultUser), Password: c.Password}
}

// handshakeTimeout bounds the key exchange and login with an SSH server.
const handshakeTimeout = 20 * time.Second

// sshConfig returns the SSH client configuration for c. It logs in as c.User if that is set, and otherwise as
// userFromURL.
func sshConfig(userFromURL string, c *Credential) (*ssh.ClientConfig, error) {
	if c == nil || c.PrivateKey == "" {
		return nil, Errorf(AuthenticationFailed, "a repository with an SSH URL requires a credential with a private key and the server's host keys")
	}
	if len(c.HostKeys) == 0 {
		return nil, Errorf(HostKeyUnknown, "cannot verify the SSH server: no host key is pinned in the repository's credential")
	}
	signer, err := parseSSHPrivateKey(c)
	if err != nil {
		return nil, err
	}
	pinned, err := parseHostKeys(c.HostKeys)
	if err != nil {
		return nil, err
	}
	return &ssh.ClientConfig{
		User: cmp.Or(c.User, userFromURL, defaultUser), Auth: []ssh.AuthMethod{ssh.PublicKeys(signer)},
		HostKeyCallback: pinned.verifyHostKey, HostKeyAlgorithms: pinned.algorithms(),
	}, nil
}

func parseSSHPrivateKey(c *Credential) (ssh.Signer, error) {
	signer, err := ssh.ParsePrivateKey([]byte(c.PrivateKey))
	if _, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
		if c.Password == "" {
			return nil, Errorf(AuthenticationFailed, "the private key is encrypted and no passphrase was given")
		}
		signer, err = ssh.ParsePrivateKeyWithPassphrase([]byte(c.PrivateKey), []byte(c.Password))
	}
	if err != nil {
		return nil, Errorf(AuthenticationFailed, "cannot parse private key: not an OpenSSH key, or wrong passphrase")
	}
	return signer, nil
}

// hostKeys is a set of pinned server keys. Any other key fails the handshake.
type hostKeys []ssh.PublicKey

// parseHostKeys skips the lines that it cannot parse, because a newer server also has keys of types that this client lacks.
func parseHostKeys(lines []string) (hostKeys, error) {
	var keys hostKeys
	for _, line := range lines {
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
		if err != nil {
			// Try the known_hosts format, in which the host name precedes the key.
			_, _, key, _, _, err = ssh.ParseKnownHosts([]byte(line))
		}
		if err == nil {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return nil, Errorf(HostKeyUnknown, "cannot parse any pinned host key: expected a line such as \"ssh-ed25519 AAAA…\"")
	}
	return keys, nil
}

func (k hostKeys) verifyHostKey(_ string, _ net.Addr, key ssh.PublicKey) error {
	for _, pinned := range k {
		if bytes.Equal(pinned.Marshal(), key.Marshal()) {
			return nil
		}
	}
	return errHostKey
}

// algorithms returns the algorithms of the pinned keys. The SSH client offers only these, so that a server
// with several host keys presents one that is pinned.
func (k hostKeys) algorithms() []string {
	var names []string
	for _, key := range k {
		if key.Type() == ssh.KeyAlgoRSA {
			names = append(names, ssh.KeyAlgoRSASHA256, ssh.KeyAlgoRSASHA512)
			continue
		}
		names = append(names, key.Type())
	}
	return names
}

// redact masks the credential's secrets in text.
func redact(c *Credential, text string) string {
	if c == nil {
		return text
	}
	for _, secret := range Secrets(c) {
		text = strings.ReplaceAll(text, secret, "***")
	}
	return text
}

// Secrets returns the strings to redact for a credential: its password and private key, both plain and
// URL-escaped.
func Secrets(c *Credential) []string {
	var secrets []string
	for _, secret := range []string{c.Password, c.PrivateKey} {
		if len(secret) < 4 {
			continue
		}
		secrets = append(secrets, secret)
		for _, escaped := range []string{url.QueryEscape(secret), url.PathEscape(secret), url.UserPassword("", secret).String()[1:]} {
			if escaped != secret {
				secrets = append(secrets, escaped)
			}
		}
	}
	return secrets
}
