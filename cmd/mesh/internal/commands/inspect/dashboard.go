package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/localproxy"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// themeCookie is the only cookie that the dashboard sets from a script.
const themeCookie = "mesh-theme"

var errNoDashboardAddress = &cli.ExitError{Code: cli.ExitFailed, Message: "the dashboard has no address that a browser can open", Hints: []string{
	"pass --local, or give it a host name: mesh route expose dashboard HOST",
}}

type dashboardOptions struct {
	printOnly bool
	valid     time.Duration
	local     bool
	port      int
}

// DashboardLink is the JSON output of mesh dashboard.
type DashboardLink struct {
	URL      string    `json:"url"`
	Operator string    `json:"operator"`
	Expires  time.Time `json:"expires"`
}

func dashboardCommand(a *cli.App) *cobra.Command {
	var options dashboardOptions
	command := &cobra.Command{
		Use:   "dashboard [--local] [--print] [--valid DURATION]",
		Short: "Open the dashboard with a single-use sign-in link",
		Long: `Create a single-use link that signs you in to the dashboard, print it, and open it in a browser if
there is one. Until it is used or expires, anyone who has the link can sign in as you.

Browsers do not trust the mesh's CA, so the controller's own address shows a certificate warning.
--local avoids it: mesh then serves the dashboard on 127.0.0.1, over its verified connection to the
controller, until you press Ctrl-C. For a team, serve it through the ingress with
'mesh route expose dashboard HOST'. Until then, a context from 'mesh setup' implies --local.`,
		Example: "  mesh dashboard --local\n  mesh dashboard --print --valid 1h",
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case options.valid < time.Second || options.valid > api.MaxLinkValidity:
				return cli.UsageError("--valid %s: expected 1s to 24h", options.valid)
			case options.port < 0 || options.port > 65535:
				return cli.UsageError("--port %d: expected 0 to 65535", options.port)
			case cmd.Flags().Changed("port") && !options.local:
				return cli.UsageError("--port requires --local")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if !options.local {
					err := openDashboard(ctx, a, client, "", options)
					if scripted := options.printOnly || a.Output == "json"; !errors.Is(err, errNoDashboardAddress) || scripted {
						return err
					}
				}
				return serveDashboardLocally(ctx, a, cmd.Context().Done(), client, options)
			})
		},
	}
	flags := command.Flags()
	flags.BoolVar(&options.printOnly, "print", false, "print the link without opening a browser")
	flags.DurationVar(&options.valid, "valid", api.DefaultLinkValidity, "how long the link can be used, at most 24h")
	flags.BoolVar(&options.local, "local", false, "serve the dashboard on 127.0.0.1, without a certificate warning")
	flags.IntVar(&options.port, "port", 0, "port for --local (default: any free port)")
	command.AddCommand(dashboardURLCommand(a))
	return command
}

// openDashboard creates a sign-in link, prints it and opens it. The link leads to localURL, if that is not empty.
func openDashboard(ctx context.Context, a *cli.App, client *apiclient.Client, localURL string, options dashboardOptions) error {
	out, err := api.SignInLink.Do(ctx, client, api.SignInLinkIn{ValidSeconds: int(options.valid.Seconds())})
	if err != nil {
		return err
	}
	if localURL+out.PublicURL == "" && client.ViaIngress() {
		return errNoDashboardAddress
	}
	link := DashboardLink{URL: cmp.Or(localURL, out.PublicURL, client.URL()) + out.Path, Operator: out.Operator, Expires: out.Expires}
	return a.PrintResult(link, func() {
		fmt.Fprintln(a.Stdout, link.URL)
		fmt.Fprintf(a.Stderr, "the link signs in %s once, until %s\n", link.Operator, link.Expires.Local().Format("Mon 15:04 MST"))
		if localURL == "" && out.PublicURL == "" {
			fmt.Fprintln(a.Stderr, "hint: the browser will warn about the mesh's certificate; mesh dashboard --local avoids that")
		}
		if !options.printOnly {
			openBrowser(a, link.URL)
		}
	})
}

// serveDashboardLocally proxies the dashboard until interrupted is closed. ctx limits only the creation of the link.
func serveDashboardLocally(ctx context.Context, a *cli.App, interrupted <-chan struct{}, client *apiclient.Client, options dashboardOptions) error {
	controller, err := url.Parse(client.URL())
	if err != nil {
		return fmt.Errorf("parse the url in the context file: %w", err)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(options.port)))
	if err != nil {
		return &cli.ExitError{Code: cli.ExitFailed, Message: err.Error(), Hints: []string{"choose another --port, or omit it"}}
	}
	defer listener.Close()
	proxy, err := localproxy.New(controller, client.Transport(), listener.Addr().(*net.TCPAddr).Port, themeCookie)
	if err != nil {
		return err
	}
	localURL := "http://" + listener.Addr().String()
	if err := openDashboard(ctx, a, client, localURL, options); err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "serving the dashboard at %s; press Ctrl-C to stop\n", localURL)
	server := &http.Server{Handler: proxy, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}
	defer server.Close()
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case <-interrupted:
		return nil
	case err := <-failed:
		return err
	}
}

// openBrowser starts $BROWSER, or else the desktop's default browser. Without a desktop it does nothing.
func openBrowser(a *cli.App, link string) {
	program := a.Getenv("BROWSER")
	switch {
	case program != "":
	case runtime.GOOS == "darwin":
		program = "open"
	case runtime.GOOS == "windows":
		program = "explorer"
	case a.Getenv("DISPLAY") != "" || a.Getenv("WAYLAND_DISPLAY") != "":
		program = "xdg-open"
	default:
		return
	}
	browser := exec.Command(program, link)
	if err := browser.Start(); err != nil {
		fmt.Fprintf(a.Stderr, "cannot open a browser: %v\n", err)
		return
	}
	go func() { _ = browser.Wait() }() // a browser may run for longer than this process
}

func dashboardURLCommand(a *cli.App) *cobra.Command {
	var remove bool
	command := &cobra.Command{
		Use:   "url [URL | --remove]",
		Short: "Show or set the address of the reverse proxy through which browsers reach the dashboard",
		Long: "Show or set the address of the reverse proxy through which browsers reach the dashboard. Sign-in\n" +
			"links and the OIDC redirect URI use it. Only an administrator can change it. To use the mesh's ingress\n" +
			"instead of a proxy of your own, run 'mesh route expose dashboard HOST'.",
		Example: "  mesh dashboard url https://mesh.example.com",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.SignInURLIn{URL: strings.Join(args, "")}
			if len(args) > 0 && (remove || in.URL == "") {
				return cli.UsageError("specify either a URL or --remove")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				printURL := func(settings api.SignInSettings) {
					if settings.PublicURL == "" && client.ViaIngress() {
						fmt.Fprintln(a.Stderr, cli.NoDashboardURL)
						return
					}
					fmt.Fprintln(a.Stdout, cmp.Or(settings.PublicURL, client.URL()))
				}
				if len(args) == 0 && !remove {
					return cli.PrintCall(ctx, a, client, api.SignInShow, api.None{}, printURL)
				}
				return cli.PrintCall(ctx, a, client, api.SignInSetURL, in, printURL)
			})
		},
	}
	command.Flags().BoolVar(&remove, "remove", false, "use the controller's own address again")
	return command
}
