package data

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func addDatabaseFlags(command *cobra.Command, ref *api.DatabaseRef) {
	command.Flags().StringVar(&ref.Provision, "provision", "", "postgresql, mysql or redis (default: the first of these that the module has)")
	addExtraFlag(command, ref)
}

func addExtraFlag(command *cobra.Command, ref *api.DatabaseRef) {
	command.Flags().StringVar(&ref.Extra, "database", "", "an extra database, by its name in module.json, such as queue (default: the main one)")
}

// databaseTunnel is a local port that leads to a module's database.
type databaseTunnel struct {
	api.DatabaseLogin
	session *stream.Session
	ports   []workload.ForwardedPort // one
}

func (t databaseTunnel) url() string {
	address := url.URL{Scheme: t.Provision, User: url.UserPassword(t.User, t.Password), Host: t.ports[0].Local}
	if t.Provision != dbdump.Redis {
		address.Path = t.Database
	}
	return address.String()
}

// withDatabaseTunnel calls use, which must serve the tunnel's port.
func withDatabaseTunnel(
	a *cli.App, cmd *cobra.Command, ref api.DatabaseRef, at atFlag, localPort uint16, use func(context.Context, databaseTunnel) error,
) error {
	return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
		in, err := at.findDatabase(ctx, a, client, ref)
		if err != nil {
			return err
		}
		session, err := workload.OpenStream(ctx, a, client, api.TunnelDatabase, in)
		if err != nil {
			return workload.StreamError(err)
		}
		defer session.Close()
		tunnel := databaseTunnel{session: session}
		if at.isSet() {
			remove, err := openScratch(ctx, a, session, &tunnel.DatabaseLogin)
			if err != nil {
				return err
			}
			defer remove()
		} else if err := execForJSON(ctx, session, nil, &tunnel.DatabaseLogin); err != nil {
			return err
		}
		if tunnel.ports, err = workload.ListenOnPorts("127.0.0.1", []string{fmt.Sprintf("%d:%d", localPort, tunnel.Port)}); err != nil {
			return &cli.ExitError{Code: cli.ExitFailed, Message: err.Error(), Hints: []string{"without --port, a free port is chosen"}}
		}
		defer workload.CloseListeners(tunnel.ports)
		return use(ctx, tunnel)
	})
}

// execForJSON runs a stream's program, and decodes its output.
func execForJSON(ctx context.Context, session *stream.Session, input io.Reader, result any) error {
	var out bytes.Buffer
	if _, err := session.Exec(ctx, stream.Size{}, input, &out, io.Discard); err != nil {
		return workload.StreamError(err)
	}
	return json.Unmarshal(out.Bytes(), result)
}

func databaseURLCommand(a *cli.App) *cobra.Command {
	var ref api.DatabaseRef
	var at atFlag
	var port uint16
	command := &cobra.Command{
		Use:   "url MODULE",
		Short: "Open a local tunnel to a module's database, and print its URL",
		Long: "Open a tunnel from 127.0.0.1 to a module's database, and print a URL with the module's own login for a\n" +
			"desktop client. The URL works until you interrupt the command. With --at, it leads to a read-only copy of\n" +
			"a backup, as for 'mesh database shell'.",
		Example: "  mesh database url shop\n  mesh database url shop --provision redis --port 16379",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref.Module = args[0]
			return withDatabaseTunnel(a, cmd, ref, at, port, func(ctx context.Context, tunnel databaseTunnel) error {
				if err := a.PrintResult(map[string]string{"url": tunnel.url()}, func() { fmt.Fprintln(a.Stdout, tunnel.url()) }); err != nil {
					return err
				}
				fmt.Fprintln(a.Stderr, "the URL works until you press Ctrl-C")
				return workload.ServePorts(ctx, a, tunnel.session, tunnel.ports, a.PrintError)
			})
		},
	}
	addDatabaseFlags(command, &ref)
	addAtFlag(command, &at, "read")
	command.Flags().Uint16Var(&port, "port", 0, "local port (default: a free one)")
	return command
}

func databaseShellCommand(a *cli.App) *cobra.Command {
	var ref api.DatabaseRef
	var at atFlag
	command := &cobra.Command{
		Use:   "shell MODULE [-- ARGUMENT…]",
		Short: "Open psql, mariadb or redis-cli with a module's own login",
		Long: "Run this machine's psql, mariadb (or mysql) or redis-cli on a module's database, through a tunnel and with\n" +
			"the module's own login. Arguments after -- go to that client, and its exit code is the command's.\n\n" +
			"With --at, the client opens a temporary, read-only copy of an earlier state, and the module is not affected.\n" + atHelp,
		Example: "  mesh database shell shop\n  mesh database shell shop -- -c 'TABLE orders'\n  mesh database shell shop --provision redis -- DBSIZE\n" +
			"  mesh database shell shop --at 14:06",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 && cmd.ArgsLenAtDash() != 1 {
				return errors.New("expected one module; put -- before the arguments for the client")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if ref.Module = args[0]; a.Output == "json" {
				return cli.UsageError("the client's output is not JSON; mesh database url %s -o json prints the login", ref.Module)
			}
			return withDatabaseTunnel(a, cmd, ref, at, 0, func(ctx context.Context, tunnel databaseTunnel) error {
				return runDatabaseClient(ctx, a, tunnel, args[1:])
			})
		},
	}
	addDatabaseFlags(command, &ref)
	addAtFlag(command, &at, "read")
	return command
}

// databaseClient describes a client program. Its password is in a variable, because other users can read its arguments.
type databaseClient struct {
	programs              []string // in order of preference
	pkg, passwordVariable string
	args                  []string
}

func (t databaseTunnel) client() (program string, _ databaseClient, _ error) {
	port := strconv.Itoa(t.ports[0].Listener.Addr().(*net.TCPAddr).Port)
	client, known := map[string]databaseClient{
		dbdump.PostgreSQL: {[]string{"psql"}, "postgresql-client", "PGPASSWORD", []string{
			fmt.Sprintf("--dbname=host=127.0.0.1 hostaddr=127.0.0.1 port=%s user=%s dbname=%s sslmode=prefer", port, t.User, t.Database),
		}},
		dbdump.MySQL: {[]string{"mariadb", "mysql"}, "mariadb-client", "MYSQL_PWD", []string{
			"--no-defaults", "--host=127.0.0.1", "--port=" + port, "--user=" + t.User, "--database=" + t.Database, "--default-character-set=utf8mb4",
		}},
		dbdump.Redis: {[]string{"redis-cli"}, "redis-tools", "REDISCLI_AUTH", []string{"-h", "127.0.0.1", "-p", port, "--user", t.User}},
	}[t.Provision]
	for _, name := range client.programs {
		if program, err := exec.LookPath(name); err == nil {
			return program, client, nil
		}
	}
	message := "Mesh knows no client for " + t.Provision
	if known {
		message = fmt.Sprintf("%s is not installed on this machine; Debian has it in the package %s", client.programs[0], client.pkg)
	}
	return "", client, &cli.ExitError{Code: cli.ExitFailed, Message: message, Hints: []string{"mesh database url opens a tunnel for any other client"}}
}

// runDatabaseClient runs the client locally. In the server's container, its shell escapes would reach every module's database.
func runDatabaseClient(parent context.Context, a *cli.App, tunnel databaseTunnel, args []string) error {
	program, client, err := tunnel.client()
	if err != nil {
		return err
	}
	// Ctrl-C also reaches the client, which needs the tunnel to cancel its query.
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	defer signal.Stop(interrupts)
	ctx, stop := signal.NotifyContext(context.WithoutCancel(parent), syscall.SIGTERM)
	defer stop()
	if deadline, isSet := parent.Deadline(); isSet {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	served := make(chan error, 1)
	var warning string // printed only if the client fails: a server often resets the connection of a client that quits
	go func() {
		served <- workload.ServePorts(ctx, a, tunnel.session, tunnel.ports, func(text string, _ ...string) { warning = text })
	}()

	process := exec.CommandContext(ctx, program, append(client.args, args...)...)
	process.Env = append(os.Environ(), client.passwordVariable+"="+tunnel.Password)
	process.Stdin, process.Stdout, process.Stderr = a.Stdin, cli.UnsanitizedWriter(a.Stdout), cli.UnsanitizedWriter(a.Stderr)
	err = process.Run()
	stop()
	if broken := <-served; !errors.Is(broken, context.Canceled) {
		return broken
	}
	if err == nil {
		return nil
	}
	if warning != "" {
		a.PrintError(warning)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return cli.SilentExit(exit.ExitCode())
	}
	return err
}
