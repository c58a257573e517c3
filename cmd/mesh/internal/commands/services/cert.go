package services

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/internal/acmeoffer"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/reconcile/api"
)

func certCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "cert", Short: "Manage the HTTPS certificates of routes"}
	command.AddCommand(certACMECommand(a), certDNSCommand(a), certPutCommand(a), &cobra.Command{
		Use:     "ls",
		Short:   "List certificates and unfinished ACME orders",
		Example: "  mesh cert ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.CertificateList, api.None{}, func(out api.CertificateListOut) { printCertificates(a, out) })
		},
	}, &cobra.Command{
		Use:     "ca",
		Short:   "Print the CA that issues route certificates when ACME does not",
		Example: "  mesh cert ca > ca.pem",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.CertificateCA, api.None{}, func(out api.CertificateCAOut) { fmt.Fprint(a.Stdout, out.PEM) })
		},
	}, &cobra.Command{
		Use:     "renew HOST",
		Short:   "Replace a host name's certificate now, or retry its failed ACME order",
		Example: "  mesh cert renew shop.example.org",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.CertificateRenew, api.CertificateRef{Name: args[0]}, func(api.None) {
				fmt.Fprintf(a.Stdout, "renewing the certificate for %s; mesh cert ls shows the result\n", args[0])
			})
		},
	}, &cobra.Command{
		Use:     "rm NAME",
		Short:   "Remove a supplied certificate; Mesh obtains others for its host names",
		Example: "  mesh cert rm wildcard",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.CertificateRemove, api.CertificateRef{Name: args[0]}, func(api.None) {
				fmt.Fprintf(a.Stdout, "removed certificate %s\n", args[0])
			})
		},
	})
	return command
}

func printCertificates(a *cli.App, out api.CertificateListOut) {
	rows := make([][]string, 0, len(out.Certificates))
	for _, c := range out.Certificates {
		renews := "-"
		if !c.Renews.IsZero() {
			renews = c.Renews.Format(time.DateOnly)
		}
		rows = append(rows, []string{c.Name, c.Source, c.Expires.Format(time.DateOnly), renews, strings.Join(c.Hosts, ",")})
	}
	cli.PrintTable(a.Stdout, "no certificates", []string{"NAME", "SOURCE", "EXPIRES", "RENEWS", "HOSTS"}, rows)
	if out.ACME != nil {
		fmt.Fprintf(a.Stdout, "\nACME directory: %s\n", out.ACME.Directory)
	}
	printDNSProvider(a, out)
	for _, order := range out.Orders {
		if order.Error == "" {
			fmt.Fprintf(a.Stdout, "%s: order pending\n", order.Host)
		} else {
			fmt.Fprintf(a.Stdout, "%s: order failed, next attempt at %s: %s\n", order.Host, order.Retry.Format("15:04 MST"), order.Error)
		}
	}
}

func certPutCommand(a *cli.App) *cobra.Command {
	var chainFile, keyFile string
	command := &cobra.Command{
		Use:   "put NAME --chain FILE --key FILE",
		Short: "Add or replace your own certificate, for all host names that it covers",
		Long: "Add or replace your own certificate, for all host names that it covers.\n\n" +
			"If several cover a name, the last to expire wins. Mesh does not renew it; 'mesh doctor' warns up to\n" +
			"30 days before it expires. The chain and key are limited to 64 KiB together.",
		Example: "  mesh cert put wildcard --chain fullchain.pem --key privkey.pem",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if chainFile == "" || keyFile == "" {
				return cli.UsageError("both --chain and --key are required")
			}
			in := api.CertificatePutIn{Name: args[0]}
			if err := errors.Join(readKeyMaterial(chainFile, &in.Chain), readKeyMaterial(keyFile, &in.Key)); err != nil {
				return err
			}
			return cli.CallAndPrint(a, cmd, api.CertificatePut, in, func(c api.Certificate) {
				fmt.Fprintf(a.Stdout, "certificate %s covers %s until %s\n", c.Name, strings.Join(c.Hosts, ", "), c.Expires.Format(time.DateOnly))
			})
		},
	}
	command.Flags().StringVar(&chainFile, "chain", "", "PEM file with the certificate, followed by its intermediates")
	command.Flags().StringVar(&keyFile, "key", "", "PEM file with the private key")
	return command
}

func certACMECommand(a *cli.App) *cobra.Command {
	var caFile, eabKeyFile string
	var agreed bool
	in := api.CertificateACMEIn{ACME: &api.ACME{}}
	command := &cobra.Command{
		Use:   "acme [DIRECTORY-URL|off]",
		Short: "Set the ACME CA, such as Let's Encrypt, from which to order certificates",
		Long: "Set the ACME CA, such as Let's Encrypt, from which to order certificates.\n\n" +
			"The default is Let's Encrypt, whose terms are at " + acmeoffer.LetsEncryptTerms + ".\n" +
			"The command replaces the earlier settings, but the CA receives --email only when the account is\n" +
			"created. A new directory replaces all ACME certificates; after \"off\", they serve until they expire.\n" +
			"Nothing is ordered for localhost. If you change the ingress's http-port, forward port 80 to it.",
		Example: "  mesh cert acme --agree-tos\n  mesh cert acme https://acme.example.org/directory --email ops@example.org --agree-tos",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			terms := "the CA's terms of service"
			if len(args) == 0 {
				args, terms = []string{acmeoffer.LetsEncrypt}, "the terms of Let's Encrypt, at "+acmeoffer.LetsEncryptTerms
			}
			if args[0] == "off" {
				return cli.CallAndPrint(a, cmd, api.CertificateACME, api.CertificateACMEIn{}, func(api.None) {
					fmt.Fprintln(a.Stdout, "ACME is off; its certificates serve until they expire")
				})
			}
			if !agreed {
				return cli.UsageError("pass --agree-tos to accept %s", terms)
			}
			in.ACME.Directory = args[0]
			if err := errors.Join(readKeyMaterial(caFile, &in.ACME.CA), readKeyMaterial(eabKeyFile, &in.EABKey)); err != nil {
				return err
			}
			return cli.CallAndPrint(a, cmd, api.CertificateACME, in, func(api.None) {
				fmt.Fprintf(a.Stdout, "ordering certificates from %s; mesh cert ls shows the result\n", args[0])
			})
		},
	}
	flags := command.Flags()
	flags.BoolVar(&agreed, "agree-tos", false, "accept the CA's terms of service")
	flags.StringVar(&in.ACME.Email, "email", "", "contact address with which to register the account")
	flags.StringSliceVar(&in.ACME.Except, "except", nil, "domains for which, with their subdomains, nothing is ordered")
	flags.StringVar(&caFile, "directory-ca", "", "PEM file with the root of a private ACME server's own certificate")
	flags.StringVar(&in.EABKeyID, "eab-key-id", "", "key ID of an external account binding")
	flags.StringVar(&eabKeyFile, "eab-key-file", "", "file with the binding's base64url HMAC key")
	return command
}

// readKeyMaterial reads a certificate or key file, unless name is empty.
func readKeyMaterial(name string, into *string) error {
	if name == "" {
		return nil
	}
	data, err := input.ReadFile(name, 64<<10)
	if err != nil {
		return err
	}
	*into = strings.TrimSpace(string(data))
	return nil
}
