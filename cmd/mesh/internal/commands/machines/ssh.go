package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// sshExitTimeout is how long ssh may take to exit after an interrupt.
const sshExitTimeout = 2 * time.Second

type sshFlags struct {
	guestFlags
	user                    string
	tty, printConfig, stdio bool
	sign                    string
}

// sshTarget is a VM or a sandbox, or a node if it names nothing else.
type sshTarget struct{ api.VMTarget }

func (t sshTarget) isNode() bool { return t.Module == "" && t.Sandbox == "" }

func sshCommand(a *cli.App) *cobra.Command {
	var flags sshFlags
	cmd := &cobra.Command{
		Use:   "ssh [[USER@]MODULE[/VM]] [-- COMMAND…]",
		Short: "Open an SSH session on a virtual machine, a sandbox or a node",
		Long: "Log in to a virtual machine as root, or run a command there. With only --node, log in to that node.\n" +
			"This runs OpenSSH through the controller with a certificate for five minutes, so it needs no open port\n" +
			"and no key of yours. It exits with the command's exit code, or with 255 if ssh fails.",
		Example: "  mesh ssh legacy\n  mesh ssh debian@legacy -- uptime\n  mesh ssh --sandbox 4xw2k7abcdef -- make test\n  mesh ssh --node n2\n" +
			"  mesh ssh legacy --print-config > ssh.conf && scp -F ssh.conf dump.sql legacy:",
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			names, remote := splitAtDash(cmd, args)
			if len(names) > 1 {
				message := fmt.Sprintf("unexpected argument %q; put -- before the command", names[1])
				return &cli.ExitError{Code: cli.ExitUsage, Message: message, Hints: []string{cmdline.Guesses["mesh shell"]}}
			}
			name := strings.Join(names, "")
			if user, rest, found := strings.Cut(name, "@"); found {
				flags.user, name = user, rest
			}
			if (name == "" && len(names) > 0) || (flags.sandbox == "" && cmd.Flags().Changed("sandbox")) { // an unset variable must not select the node
				return cli.UsageError("the name of the module or sandbox is empty")
			}
			if name == "" && flags.guestFlags == (guestFlags{}) {
				return cli.UsageError("name a module with a VM, a sandbox with --sandbox, or a node with --node")
			}
			target := sshTarget{guestTarget(a, name, flags.guestFlags)}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				switch {
				case flags.stdio:
					return workload.StreamError(relaySSH(ctx, cmd.Context(), a, client, target))
				case flags.sign != "":
					return signSSHKey(ctx, client, target, flags.sign)
				case flags.printConfig:
					return printSSHConfig(ctx, a, client, target, flags.user)
				}
				return workload.ExplainSandboxEnd(cmd.Context(), client, flags.sandbox, runSSH(ctx, a, cmd, client, target, flags, remote))
			})
		},
	}
	flags.add(cmd, "node to log in to; or the node of the VM, if the module runs on several nodes")
	cmd.Flags().StringVarP(&flags.user, "user", "l", "root", "user to log in as")
	cmd.Flags().BoolVarP(&flags.tty, "tty", "t", false, "give the command a terminal")
	cmd.Flags().BoolVar(&flags.printConfig, "print-config", false, "print an OpenSSH configuration for scp, rsync and editors")
	cmd.Flags().BoolVar(&flags.stdio, "stdio", false, "connect standard input and output to the SSH server, as a ProxyCommand")
	cmd.Flags().StringVar(&flags.sign, "sign", "", "write a certificate for this key `file`, which is created if it is missing, to FILE-cert.pub")
	cmd.MarkFlagsMutuallyExclusive("print-config", "stdio", "sign")
	return cmd
}

func splitAtDash(cmd *cobra.Command, args []string) (before, after []string) {
	if at := cmd.ArgsLenAtDash(); at >= 0 {
		return args[:at], args[at:]
	}
	return args, nil
}

// runSSH runs OpenSSH with a new key, and without the user's own configuration. --timeout ends it only if that flag is set.
func runSSH(ctx context.Context, a *cli.App, cmd *cobra.Command, client *apiclient.Client, target sshTarget, flags sshFlags, remote []string) error {
	program, err := exec.LookPath("ssh")
	if err != nil {
		return &cli.ExitError{Code: cli.ExitFailed, Message: err.Error(), Hints: []string{"install OpenSSH's client, such as the package openssh-client"}}
	}
	dir, err := os.MkdirTemp("", "mesh-ssh-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	key, file := filepath.Join(dir, "key"), filepath.Join(dir, "config")
	if err := signSSHKey(ctx, client, target, key); err != nil {
		return err
	}
	config, err := newSSHConfig(a, target, flags.user, key)
	if err == nil {
		err = os.WriteFile(file, []byte(config.hostSection()), 0o600)
	}
	if err != nil {
		return err
	}
	args := []string{"-F", file}
	if flags.tty {
		args = append(args, "-t")
	}
	if !cmd.Flags().Changed("timeout") {
		ctx = cmd.Context()
	}
	ssh := exec.CommandContext(ctx, program, append(append(args, "--", config.alias), remote...)...)
	ssh.Stdin, ssh.Stdout, ssh.Stderr = a.Stdin, cli.UnsanitizedWriter(a.Stdout), cli.UnsanitizedWriter(a.Stderr)
	ssh.Cancel, ssh.WaitDelay = func() error { return ssh.Process.Signal(os.Interrupt) }, sshExitTimeout // lets ssh restore the terminal
	switch err = ssh.Run(); {
	case ssh.ProcessState == nil:
		return err
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return &cli.ExitError{Code: cli.ExitTimeout, Message: fmt.Sprintf("closed the connection after --timeout %s", a.Timeout)}
	case ctx.Err() != nil:
		return ctx.Err()
	case ssh.ProcessState.ExitCode() < 0:
		return fmt.Errorf("ssh: %w", err)
	}
	return cli.SilentExit(ssh.ProcessState.ExitCode())
}

// relaySSH connects standard input and output to the target's SSH server. opening limits only the wait for the node.
func relaySSH(opening, ctx context.Context, a *cli.App, client *apiclient.Client, target sshTarget) error {
	var session *stream.Session
	var err error
	if target.isNode() {
		session, err = workload.OpenStream(opening, a, client, api.TunnelSSHNode, api.TunnelSSHNodeIn{Node: target.Node, Within: target.Within})
	} else {
		session, err = workload.OpenStream(opening, a, client, api.TunnelSSH, target.VMTarget)
	}
	if err != nil {
		return err
	}
	defer session.Close()
	if target.isNode() {
		_, err = session.Exec(ctx, stream.Size{}, a.Stdin, cli.UnsanitizedWriter(a.Stdout), a.Stderr)
	} else {
		err = session.Pipe(ctx, vm.SSHPort, a.Stdin, cli.UnsanitizedWriter(a.Stdout))
	}
	return cmp.Or(ctx.Err(), err)
}
