package machines

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// sshConfig is OpenSSH's configuration for one target.
type sshConfig struct {
	alias, user, key string
	mesh             []string // the mesh ssh command line that selects the target
}

var sshUserPattern = regexp.MustCompile(`^\w[\w.$-]*$`)

// newSSHConfig must be called only for a target that the controller has accepted, whose names are therefore plain words.
func newSSHConfig(a *cli.App, target sshTarget, user, key string) (sshConfig, error) {
	if !sshUserPattern.MatchString(user) {
		return sshConfig{}, cli.UsageError("invalid user name %q", user)
	}
	program, err := os.Executable()
	if err != nil {
		return sshConfig{}, err
	}
	contextFile, err := filepath.Abs(a.ContextFile(a.ContextPath))
	if err != nil {
		return sshConfig{}, err
	}
	for _, name := range []string{program, contextFile, key} {
		if strings.ContainsAny(name, "\"'\n") {
			return sshConfig{}, fmt.Errorf("cannot pass the path %q to ssh, because it contains a quote or a line break", name)
		}
	}
	config := sshConfig{user: user, key: key, mesh: []string{program, "--context", contextFile, "ssh"}}
	if target.Module != "" {
		config.mesh = append(config.mesh, path.Join(target.Module, target.Resource))
	}
	if target.Node != "" {
		config.mesh = append(config.mesh, "--node", target.Node)
	}
	if target.Sandbox != "" {
		config.mesh = append(config.mesh, "--sandbox", target.Sandbox)
	}
	names := slices.DeleteFunc([]string{target.Resource, target.Module, target.Sandbox, target.Node}, func(name string) bool { return name == "" })
	config.alias = strings.Join(names, ".")
	return config, nil
}

var plainWordPattern = regexp.MustCompile(`^[\w./:\\-]+$`)

// command returns a command line for the shell in which ssh runs it.
func (c sshConfig) command(args ...string) string {
	words := slices.Concat(c.mesh, args)
	for i, word := range words {
		switch {
		case runtime.GOOS != "windows" && (!plainWordPattern.MatchString(word) || strings.Contains(word, `\`)):
			words[i] = "'" + word + "'"
		case !plainWordPattern.MatchString(word):
			words[i] = `"` + word + `"`
		}
	}
	return escapePercent(strings.Join(words, " "))
}

func escapePercent(text string) string { return strings.ReplaceAll(text, "%", "%%") }

// hostSection checks no host key. The stream has already authenticated the machine, and a guest may have a new key at each boot.
// The stream is encrypted too, so the key exchange is one that is quick under emulation.
func (c sshConfig) hostSection() string {
	return fmt.Sprintf(`Host %s
  User %s
  ProxyCommand %s
  IdentityFile "%s"
  IdentitiesOnly yes
  PreferredAuthentications publickey
  KexAlgorithms curve25519-sha256,curve25519-sha256@libssh.org,ecdh-sha2-nistp256
  StrictHostKeyChecking no
  UserKnownHostsFile %s
  LogLevel ERROR
`, c.alias, c.user, c.command("--stdio"), escapePercent(filepath.ToSlash(c.key)), os.DevNull)
}

// renewal has ssh renew the certificate while it reads its configuration. The ProxyCommand would be too late.
func (c sshConfig) renewal() string {
	return fmt.Sprintf("Match originalhost %s exec \"%s\"\n", c.alias, c.command("--sign", c.key))
}

func printSSHConfig(ctx context.Context, a *cli.App, client *apiclient.Client, target sshTarget, user string) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	contextFile, _ := filepath.Abs(a.ContextFile(a.ContextPath)) // newSSHConfig reports the error
	target.Within = 0
	id := sha256.Sum256(fmt.Append(nil, contextFile, target))
	key := filepath.Join(cache, "mesh", "ssh", fmt.Sprintf("%x", id[:8]))
	if err := signSSHKey(ctx, client, target, key); err != nil {
		return err
	}
	config, err := newSSHConfig(a, target, user, key)
	if err == nil {
		_, err = fmt.Fprint(a.Stdout, config.renewal(), config.hostSection())
	}
	return err
}

// signSSHKey writes a certificate where ssh looks for that of the private key in file.
func signSSHKey(ctx context.Context, client *apiclient.Client, target sshTarget, file string) error {
	key, err := loadOrCreateSSHKey(file)
	if err != nil {
		return fmt.Errorf("load the SSH key %s: %w", file, err)
	}
	var out api.SSHCertificate
	if public := string(ssh.MarshalAuthorizedKey(key.PublicKey())); target.isNode() {
		out, err = api.SSHSignNode.Do(ctx, client, api.SSHSignNodeIn{Node: target.Node, PublicKey: public})
	} else {
		out, err = api.SSHSign.Do(ctx, client, api.SSHSignIn{VMTarget: target.VMTarget, PublicKey: public})
	}
	if err != nil {
		return err
	}
	return writeAndRename(file+"-cert.pub", []byte(out.Certificate+"\n"))
}

func loadOrCreateSSHKey(file string) (ssh.Signer, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		_, key, _ := ed25519.GenerateKey(nil) // cannot fail with the default source
		var block *pem.Block
		if block, err = ssh.MarshalPrivateKey(key, ""); err == nil {
			text = pem.EncodeToMemory(block)
			err = writeAndRename(file, text)
		}
	}
	if err != nil {
		return nil, err
	}
	return ssh.ParsePrivateKey(text)
}

// writeAndRename writes a private file atomically, because several connections may renew one certificate at once.
func writeAndRename(name string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(name), ".mesh-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = file.Write(data)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), name)
}
