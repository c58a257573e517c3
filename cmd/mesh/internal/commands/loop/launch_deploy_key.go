package loop

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/git/giturl"
)

// hostKeyTimeout limits the connection that reads an SSH server's key.
const hostKeyTimeout = 15 * time.Second

// deployKeyFile returns the file that holds a repository's new key until a launch has succeeded, so that a repeated launch uses
// the key that the operator has already added. It is in no project, because a snapshot would upload it.
func deployKeyFile(a *cli.App, address giturl.URL) string {
	id := sha256.Sum256([]byte(a.ContextFile(a.ContextPath) + "\n" + address.Key()))
	return filepath.Join(homeDirectory(a), ".config", "mesh", "deploy-keys", fmt.Sprintf("%x", id[:8]))
}

// removeDeployKey deletes this machine's copy of the key that the mesh now has, if there is one.
func removeDeployKey(a *cli.App, url string) {
	if address, err := giturl.Parse(url); err == nil {
		os.Remove(deployKeyFile(a, address))
	}
}

// loadOrCreateDeployKey returns a private key as PEM, and its public key as a line of authorized_keys.
func loadOrCreateDeployKey(file string) (private, public string, _ error) {
	if !filepath.IsAbs(file) {
		return "", "", errors.New("HOME is not set; set it, or pass --ssh-key FILE")
	}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = createDeployKey(file)
	}
	if err != nil {
		return "", "", err
	}
	signer, err := ssh.ParsePrivateKey(text)
	if err != nil {
		return "", "", fmt.Errorf("%s: %w; delete the file to get a new key", file, err)
	}
	return string(text), formatPublicKey(signer.PublicKey()), nil
}

func createDeployKey(file string) ([]byte, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	block, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return nil, err
	}
	text := pem.EncodeToMemory(block)
	return text, files.Write(file, text, 0o600, files.KeepOwner)
}

func formatPublicKey(key ssh.PublicKey) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

func homeDirectory(a *cli.App) string { return cmp.Or(a.Getenv("HOME"), a.Getenv("USERPROFILE")) }

// ownKnownHosts returns the path of the operator's known_hosts file, or "" without a home directory.
func ownKnownHosts(a *cli.App) string {
	if home := homeDirectory(a); home != "" {
		return filepath.Join(home, ".ssh", "known_hosts")
	}
	return ""
}

// gitHostKeys returns the keys by which the mesh will recognise a git server: those of --known-hosts, those that the operator's
// ssh trusts, or the one whose fingerprint the operator confirms. -y confirms none.
func gitHostKeys(ctx context.Context, a *cli.App, o launchOptions, address giturl.URL) ([]string, error) {
	file := cmp.Or(o.credentialFiles.knownHost, ownKnownHosts(a))
	keys, err := cli.ReadWithTimeout(ctx, a, file, func() ([]string, error) { return pinnedHostKeys(file, o.Target) })
	if err == nil || o.credentialFiles.knownHost != "" {
		return keys, err
	}
	port := cmp.Or(address.Port, "22")
	if !a.IsInteractive() {
		return nil, &cli.ExitError{Code: cli.ExitUsage, Message: "the SSH host key of " + address.Host + " is not known", Hints: []string{
			"run ssh-keyscan -p " + port + " " + address.Host + " > known_hosts, and compare the keys with those that the server's operator publishes",
			"then repeat the command with --known-hosts known_hosts",
		}}
	}
	key, err := readHostKey(ctx, net.JoinHostPort(address.Host, port))
	if err != nil {
		return nil, &cli.ExitError{Code: cli.ExitFailed, Message: "read the server's SSH host key: " + err.Error(), Hints: []string{"pass it with --known-hosts FILE"}}
	}
	asking := *a
	asking.Yes = false
	fmt.Fprintf(a.Stderr, "%s has the %s host key %s\n", address.Host, key.Type(), ssh.FingerprintSHA256(key))
	return []string{formatPublicKey(key)}, asking.Confirm(ctx, "Is that a fingerprint that the server's operator publishes?")
}

// readHostKey returns the key that an SSH server presents, without logging in.
func readHostKey(ctx context.Context, server string) (key ssh.PublicKey, _ error) {
	ctx, cancel := context.WithTimeout(ctx, hostKeyTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", server)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	presented := errors.New("the server has presented its key")
	_, _, _, err = ssh.NewClientConn(conn, server, &ssh.ClientConfig{HostKeyCallback: func(_ string, _ net.Addr, k ssh.PublicKey) error {
		key = k
		return presented
	}})
	if !errors.Is(err, presented) {
		return nil, err
	}
	return key, nil
}
