package services

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func certDNSCommand(a *cli.App) *cobra.Command {
	var file string
	var provider api.DNSProvider
	command := &cobra.Command{
		Use:   "dns rfc2136|cloudflare|route53|off",
		Short: "Set the DNS provider through which to order wildcard certificates",
		Long: "Set the DNS provider through which to order wildcard certificates.\n\n" +
			"Host names one label below the mesh's domain, or below a --domain, then share a wildcard certificate.\n" +
			"All names in those domains are validated by DNS-01; others keep HTTP-01. The command replaces the\n" +
			"earlier settings. The credentials are stored encrypted, and never shown:\n\n" +
			"  rfc2136     a TSIG key: hmac-sha256:NAME:SECRET, or the output of tsig-keygen or keymgr -t\n" +
			"  cloudflare  an API token with the permissions Zone:Read and DNS:Edit\n" +
			"  route53     the lines AWS_ACCESS_KEY_ID=KEY and AWS_SECRET_ACCESS_KEY=SECRET",
		Example: "  mesh cert dns cloudflare --credentials-file token\n" +
			"  mesh cert dns rfc2136 --server ns1.example.org --credentials-file acme.key --domain shop.example.org",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "off" {
				return cli.CallAndPrint(a, cmd, api.CertificateDNS, api.CertificateDNSIn{}, func(api.None) {
					fmt.Fprintln(a.Stdout, "removed the DNS provider; wildcard certificates serve until host names have their own")
				})
			}
			if file == "" {
				return cli.UsageError("pass --credentials-file FILE, or - for standard input")
			}
			credentials, err := a.ReadSecretFile(cmd.Context(), file)
			if err != nil {
				return err
			}
			provider.Name = args[0]
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return setDNSProvider(ctx, a, client, api.CertificateDNSIn{DNS: &provider, Credentials: string(credentials)})
			})
		},
	}
	flags := command.Flags()
	flags.StringVar(&file, "credentials-file", "", "file with the provider's credentials; - is standard input")
	flags.StringVar(&provider.Server, "server", "", "for rfc2136, the name server that accepts updates, as HOST[:PORT]")
	flags.StringSliceVar(&provider.Domains, "domain", nil, "further domains at this provider, besides the mesh's")
	flags.StringSliceVar(&provider.NameServers, "name-server", nil, "servers that must have a record before the CA checks it (default: the zone's NS records)")
	return command
}

func setDNSProvider(ctx context.Context, a *cli.App, client *apiclient.Client, in api.CertificateDNSIn) error {
	if _, err := api.CertificateDNS.Do(ctx, client, in); err != nil {
		return err
	}
	out, err := api.CertificateList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	return a.PrintResult(out, func() { printDNSProvider(a, out) })
}

func printDNSProvider(a *cli.App, out api.CertificateListOut) {
	switch {
	case out.DNS == nil:
	case out.ACME == nil:
		fmt.Fprintf(a.Stdout, "DNS provider: %s, unused until you run: mesh cert acme DIRECTORY-URL --agree-tos\n", out.DNS.Name)
	case len(out.Wildcards) == 0:
		fmt.Fprintf(a.Stdout, "DNS provider: %s, unused until you run: mesh domain default DOMAIN\n", out.DNS.Name)
	default:
		fmt.Fprintf(a.Stdout, "DNS provider: %s, for %s\n", out.DNS.Name, strings.Join(out.Wildcards, ", "))
	}
}
