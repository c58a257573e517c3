package host

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/reconcile/host/streams"
)

const sshdPath = "/usr/sbin/sshd"

// guestAccess lets operators reach the VMs of this node.
type guestAccess struct {
	*environment
	node *nodeState
}

// vmHandlers returns the handlers of the commands for SSH and sandboxes.
func (g *guestAccess) vmHandlers(jobs *jobRunner, tunnels *streams.Server) []commands.Handler {
	openSSH := func(ctx context.Context, order command.Order) (any, error) {
		if _, err := g.sshAuthorities(); err != nil {
			return nil, err
		}
		if _, err := os.Stat(sshdPath); err != nil {
			return nil, command.Refuse(command.Failed, "%s has no SSH server: %v; install openssh-server there", g.cfg.Node, err)
		}
		return nil, tunnels.OpenProgram(ctx, order, g.serveSSH)
	}
	return []commands.Handler{
		{Kind: command.TunnelSSH, Do: openSSH, RefusedWith: command.Exec.Name},
		{Kind: command.JobDeadline, Do: jobs.handleDeadline},
	}
}

// sshAuthorities returns the CA keys in the current declaration, or a refusal if it has none.
func (g *guestAccess) sshAuthorities() (keys []string, _ error) {
	if d := g.node.currentDeclaration(); d != nil {
		_ = json.Unmarshal(d.Host.Access[vm.AccessAuthorities], &keys) // absent while access is off
	}
	if len(keys) == 0 {
		return nil, command.Refuse(command.Refused, "SSH access to %s is off; run mesh node ssh-access %[1]s on && mesh push %[1]s", g.cfg.Node)
	}
	return keys, nil
}

// serveSSH runs one SSH server on a stream, as inetd would. The node's own server and its configuration stay unchanged, so
// Mesh cannot lock anyone out.
func (g *guestAccess) serveSSH(ctx context.Context, stdio stream.Stdio) (int, error) {
	dir, err := os.MkdirTemp(g.layout.State, "ssh-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	if err := g.writeSSHDFiles(dir); err != nil {
		return 0, fmt.Errorf("configure sshd: %w", err)
	}
	sshd := exec.CommandContext(ctx, sshdPath, "-i", "-f", filepath.Join(dir, "config"))
	sshd.Stdout, sshd.Stderr = stdio.Stdout, stdio.Stderr
	sshd.SysProcAttr, sshd.WaitDelay = &syscall.SysProcAttr{Setsid: true}, time.Second
	sshd.Cancel = func() error { return syscall.Kill(-sshd.Process.Pid, syscall.SIGTERM) }
	input, err := sshd.StdinPipe() // with sshd.Stdin, Run would wait for the client even after sshd has failed
	if err != nil {
		return 0, err
	}
	go func() {
		_, _ = io.Copy(input, stdio.Stdin)
		input.Close()
	}()
	if err := sshd.Run(); sshd.ProcessState == nil {
		return 0, err
	}
	return sshd.ProcessState.ExitCode(), nil
}

func (g *guestAccess) writeSSHDFiles(dir string) error {
	authorities, err := g.sshAuthorities()
	if err != nil {
		return err
	}
	_, key, err := ed25519.GenerateKey(nil) // the stream has already authenticated the node
	if err != nil {
		return err
	}
	hostKey, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		return err
	}
	// sshd would read a file of principals as the user who logs in, who cannot enter dir.
	config := fmt.Sprintf(`HostKey "%[1]s/key"
TrustedUserCAKeys "%[1]s/authorities"
AuthorizedPrincipalsCommand /bin/echo %[2]s
AuthorizedPrincipalsCommandUser root
AuthorizedKeysFile none
AuthenticationMethods publickey
UsePAM yes
Subsystem sftp internal-sftp
`, dir, vm.NodePrincipal(g.cfg.Node))
	return errors.Join(
		os.MkdirAll("/run/sshd", 0o755), // Debian creates it only while its own server runs
		os.WriteFile(filepath.Join(dir, "key"), pem.EncodeToMemory(hostKey), 0o600),
		os.WriteFile(filepath.Join(dir, "authorities"), []byte(strings.Join(authorities, "\n")+"\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600),
	)
}
