// Command mesh-ingress is the reverse proxy that serves a mesh's routes. The host runs it as the module ingress.
package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/flaghelp"
	"github.com/mesh-control/mesh/internal/network/cloudflare"
	"github.com/mesh-control/mesh/internal/network/ingress"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/network/listen"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := flaghelp.Install(rootCommand()).ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "mesh-ingress:", err)
		os.Exit(1)
	}
}

type options struct {
	ingress.Config
	trustedProxies     string
	trustedHeaders     string
	proxyProtocol      string
	metricsAuth        listen.MetricsAuth
	accessLog, verbose bool
}

func rootCommand() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "mesh-ingress",
		Short: "Serve the mesh's routes over HTTP and HTTPS",
		Long: "Serve the mesh's routes over HTTP and HTTPS.\n\n" +
			"A second process with the same --dir shares the listeners of the first, which SIGTERM then stops gracefully.",
		Example:           "  mesh-ingress --http :8080 --https :8443",
		Args:              cobra.NoArgs,
		SilenceUsage:      true,
		SilenceErrors:     true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		RunE:              func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), o) },
	}
	cmd.PersistentFlags().StringVar(&o.Dir, "dir", control.Dir, "directory in which the host stores routes and certificates")
	flags := cmd.Flags()
	flags.StringVar(&o.HTTP, "http", ":80", "host:port for HTTP")
	flags.StringVar(&o.HTTPS, "https", ":443", "host:port for HTTPS and for other nodes")
	flags.StringVar(&o.Metrics, "metrics", "", "host:port for /metrics, /healthz and /readyz")
	o.metricsAuth.AddFlags(flags)
	flags.StringVar(&o.trustedProxies, "trusted-proxies", "", "comma-separated addresses or networks whose X-Forwarded-For, -Proto and -Port are accepted, or cloudflare")
	flags.StringVar(&o.trustedHeaders, "trusted-headers", "", "comma-separated further X-Forwarded headers that the trusted proxies always set")
	flags.StringVar(&o.proxyProtocol, "proxy-protocol", "", "comma-separated addresses or networks that may send a PROXY protocol header")
	flags.BoolVar(&o.AllowHTTP, "allow-http", false, "serve routes over HTTP instead of redirecting to HTTPS")
	flags.BoolVar(&o.PassController, "pass-controller", false, "relay the TLS connections of the CLI and of joining nodes to a controller")
	flags.BoolVar(&o.Compress, "compress", true, "compress text responses with zstd or gzip")
	flags.BoolVar(&o.accessLog, "access-log", true, "print a JSON line for each request")
	flags.BoolVarP(&o.verbose, "verbose", "v", false, "log at debug level, which includes failed TLS handshakes")
	cmd.AddCommand(&cobra.Command{
		Use:     "check",
		Short:   "Check that an ingress, or the process $MAINPID if set, is accepting connections",
		Example: "  mesh-ingress check --dir " + control.Dir,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			pid, _ := strconv.Atoi(os.Getenv("MAINPID"))
			return control.Client{Dir: o.Dir}.Ready(cmd.Context(), pid)
		},
	})
	return cmd
}

func run(ctx context.Context, o options) (err error) {
	if o.TrustedProxies, err = parseNetworks(o.trustedProxies); err != nil {
		return fmt.Errorf("--trusted-proxies: %w", err)
	}
	if o.TrustedHeaders, err = parseForwardedHeaders(o.trustedHeaders); err != nil {
		return fmt.Errorf("--trusted-headers: %w", err)
	}
	if o.ProxyProtocol, err = parseNetworks(o.proxyProtocol); err != nil {
		return fmt.Errorf("--proxy-protocol: %w", err)
	}
	if o.MetricsToken, err = o.metricsAuth.Token(); err != nil {
		return err
	}
	level := slog.LevelInfo
	if o.verbose {
		level = slog.LevelDebug
	}
	o.Log = slog.New(slog.NewJSONHandler(os.Stderr, &slog.HandlerOptions{Level: level}))
	if o.accessLog {
		o.AccessLog = os.Stdout
	}
	defer runtime.KeepAlive(tuneCollector())
	server, err := ingress.Start(ctx, o.Config)
	if err != nil {
		return err
	}
	<-ctx.Done()
	o.Log.Info("ingress is draining its connections")
	server.Shutdown()
	return nil
}

// tuneCollector lets the heap grow by 6 MiB plus half its size between collections. With Go's default, a small heap is
// collected every few hundred requests, and a large one doubles. The ballast is never touched, so it uses no memory.
func tuneCollector() (ballast []byte) {
	debug.SetGCPercent(50)
	return make([]byte, 12<<20)
}

func parseNetworks(list string) ([]netip.Prefix, error) {
	var networks []netip.Prefix
	for text := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		if text == "cloudflare" {
			networks = append(networks, cloudflare.Networks()...)
		} else if address, err := netip.ParseAddr(text); err == nil {
			networks = append(networks, netip.PrefixFrom(address, address.BitLen()))
		} else if network, err := netip.ParsePrefix(text); err == nil {
			networks = append(networks, network)
		} else {
			return nil, fmt.Errorf("%q is not an IP address or a network such as 10.0.0.0/8", text)
		}
	}
	return networks, nil
}

var forwardedHeader = regexp.MustCompile(`(?i)^x-forwarded-[a-z0-9-]+$`)

func parseForwardedHeaders(list string) ([]string, error) {
	var names []string
	for name := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		if !forwardedHeader.MatchString(name) {
			return nil, fmt.Errorf("%q is not the full name of an X-Forwarded header, such as X-Forwarded-Host", name)
		}
		names = append(names, http.CanonicalHeaderKey(name))
	}
	return names, nil
}
