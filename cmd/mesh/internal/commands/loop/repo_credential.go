package loop

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// credentialFiles holds the user name and file paths given for a private repository. Secrets are read from
// files because command-line arguments are visible to other users and saved in shell history.
type credentialFiles struct {
	user                       string
	token                      string // "-" is standard input
	key, passphrase, knownHost string
}

func (files *credentialFiles) addFlags(command *cobra.Command) {
	flags := command.Flags()
	flags.StringVar(&files.token, "token-file", "", "file with the token or password for an HTTP(S) repository; use - for standard input")
	flags.StringVar(&files.user, "user", "", "user name to log in to the git server with (default: the user in the URL, or else \"git\")")
	flags.StringVar(&files.key, "ssh-key", "", "file with the OpenSSH private key for an SSH repository")
	flags.StringVar(&files.passphrase, "passphrase-file", "", "file with the passphrase of the private key")
	flags.StringVar(&files.knownHost, "known-hosts", "", "known_hosts file with the git server's SSH host keys; a server with any other key is rejected")
}

func repoCredentialCommand(a *cli.App) *cobra.Command {
	var files credentialFiles
	var remove bool
	command := &cobra.Command{
		Use:   "credential URL [--token-file FILE | --ssh-key FILE --known-hosts FILE | --remove]",
		Short: "Set, show or remove the credential for a private repository",
		Long: "Set, show or remove the credential for a private repository. Without flags, show the kind of\n" +
			"credential and the builders that can use it. The value is never shown: it is sealed (encrypted)\n" +
			"so that only the catalogue and the builders can read it.\n\n" +
			"A new credential replaces the old one and is tried at once. Pass --user if the token belongs to a\n" +
			"user name, as GitLab's deploy tokens do.",
		Example: "  mesh repo credential https://git.example.org/shop.git --token-file token.txt\n" +
			"  mesh repo credential ssh://git@git.example.org/shop.git --ssh-key deploy_key --known-hosts known_hosts",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch url := args[0]; {
			case remove && files != credentialFiles{}, files.token != "" && files.key != "":
				return cli.UsageError("specify only one of --token-file, --ssh-key with --known-hosts, or --remove")
			case files.key != "" && files.knownHost == "":
				return cli.UsageError("--ssh-key requires --known-hosts FILE, with the git server's host keys")
			case files.key == "" && files.knownHost != "":
				return cli.UsageError("--known-hosts requires --ssh-key FILE")
			case remove:
				return removeCredential(a, cmd, url)
			case files == credentialFiles{}:
				return showCredential(a, cmd, url)
			default:
				return setRepositoryCredential(a, cmd, url, files)
			}
		},
	}
	files.addFlags(command)
	command.Flags().BoolVar(&remove, "remove", false, "remove the credential from the catalogue and all builders")
	return command
}

func setRepositoryCredential(a *cli.App, cmd *cobra.Command, url string, files credentialFiles) error {
	credential, err := readCredential(cmd.Context(), a, url, files)
	if err != nil {
		return err
	}
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		out, err := api.RepositoryCredential.Do(ctx, client, api.RepositoryCredentialIn{URL: url, Credential: credential})
		if err != nil {
			return err
		}
		warnOfPlainHTTP(a, url)
		return a.PrintResult(out, func() {
			fmt.Fprintf(a.Stdout, "%s of %s is sealed to the catalogue; mesh repo show %s shows whether the server accepts it\n", out.Kind, url, url)
		})
	})
}

func readCredential(ctx context.Context, a *cli.App, url string, files credentialFiles) (schema.RepositoryCredential, error) {
	c := schema.RepositoryCredential{User: files.user}
	if files.key == "" && files.token == "" {
		return c, cli.UsageError("no token or key: specify --token-file FILE, or --ssh-key FILE --known-hosts FILE")
	}
	var err error
	if files.key == "" {
		c.Password, err = a.ReadSecretLine(ctx, files.token)
		return c, err
	}
	key, err := a.ReadSecretFile(ctx, files.key)
	if err != nil {
		return c, err
	}
	c.PrivateKey = string(key)
	if files.passphrase != "" {
		if c.Password, err = a.ReadSecretLine(ctx, files.passphrase); err != nil {
			return c, err
		}
	}
	c.HostKeys, err = cli.ReadWithTimeout(ctx, a, files.knownHost, func() ([]string, error) { return pinnedHostKeys(files.knownHost, url) })
	return c, err
}

// pinnedHostKeys returns the keys that a known_hosts file lists for the server at url, in authorized_keys
// format. It supports known_hosts entries with hashed names, wildcards and ports.
func pinnedHostKeys(file, url string) ([]string, error) {
	u, err := giturl.Parse(url)
	if err != nil {
		return nil, cli.UsageError("%v", err)
	}
	known, err := knownhosts.New(file)
	if err != nil {
		return nil, fmt.Errorf("read known_hosts file %s: %w", file, err)
	}
	port := u.Port
	if port == "" {
		port = "22"
	}
	// Package knownhosts has no lookup function, so ask it to verify a random key: the resulting error lists
	// the server's known keys.
	randomKey, _, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	key, err := ssh.NewPublicKey(randomKey)
	if err != nil {
		return nil, err
	}
	var refused *knownhosts.KeyError
	err = known(net.JoinHostPort(u.Host, port), &net.TCPAddr{IP: net.IPv4zero}, key)
	if !errors.As(err, &refused) || len(refused.Want) == 0 {
		return nil, &cli.ExitError{Code: cli.ExitUsage, Message: fmt.Sprintf("%s contains no host key for %s", file, net.JoinHostPort(u.Host, port)),
			Hints: []string{"ssh-keyscan -p " + port + " " + u.Host + " prints the server's keys; verify them with its administrator"}}
	}
	var lines []string
	for _, want := range refused.Want {
		lines = append(lines, strings.TrimSpace(string(ssh.MarshalAuthorizedKey(want.Key))))
	}
	return lines, nil
}

func removeCredential(a *cli.App, cmd *cobra.Command, url string) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if err := a.Confirm(ctx, "remove the credential of "+url+"?"); err != nil {
			return err
		}
		if _, err := api.RepositoryCredentialRemove.Do(ctx, client, api.RepositoryRef{URL: url}); err != nil {
			return err
		}
		return a.PrintDone("removed the credential of %s", url)
	})
}

func showCredential(a *cli.App, cmd *cobra.Command, url string) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		repository, err := launch.FindRepository(ctx, client, url)
		if err != nil {
			return err
		}
		builders, err := api.BuilderList.Do(ctx, client, api.None{})
		if err != nil {
			return err
		}
		return a.PrintResult(map[string]any{"url": url, "credential": repository.Credential}, func() {
			c := repository.Credential
			if c == nil {
				fmt.Fprintf(a.Stdout, "%s has no credential\n", url)
				return
			}
			fmt.Fprintf(a.Stdout, "%s of %s, set %s, sealed to the catalogue and to builders %s\n",
				c.Kind, url, cli.TimeAgo(c.Given), cli.OrDash(strings.Join(c.Builders, ", ")))
			for _, b := range builders.Builders {
				if b.Key == "" {
					fmt.Fprintf(a.Stderr, "the builder on %s has no key to decrypt the credential: run mesh builder issue --node %s\n", b.Node, b.Node)
				}
			}
		})
	})
}
