package loop

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func repoGitCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{
		Use:   "git COMMAND [ARGUMENT...]",
		Short: "Run git with access to the built-in git server",
		Long: "Run git with access to the built-in git server.\n\n" +
			"git gets the server's CA and a token that lasts an hour. Neither is stored in the repository.\n" +
			"A machine that is not a node must first be listed with mesh network allow.",
		Example: "  mesh repo git clone https://10.0.0.5:7407/shop.git\n  mesh repo git pull",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var access api.GitAccess
			err := a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) (err error) {
				access, err = api.RepositoryGitAccess.Do(ctx, client, api.None{})
				return err
			})
			if err != nil {
				return err
			}
			return runGit(cmd.Context(), a, access, args)
		},
	}
	command.Flags().SetInterspersed(false)
	return command
}

func runGit(ctx context.Context, a *cli.App, access api.GitAccess, args []string) error {
	ca, err := os.CreateTemp("", "mesh-git-ca-*.pem")
	if err != nil {
		return fmt.Errorf("write the git server's CA: %w", err)
	}
	defer os.Remove(ca.Name())
	_, err = ca.WriteString(access.Credential.CA)
	if err = errors.Join(err, ca.Close()); err != nil {
		return fmt.Errorf("write the git server's CA: %w", err)
	}
	git := exec.CommandContext(ctx, "git", args...)
	git.Env = gitEnvironment(os.Environ(), access, ca.Name())
	git.Stdin, git.Stdout, git.Stderr = a.Stdin, a.Stdout, a.Stderr
	err = git.Run()
	if _, exited := errors.AsType[*exec.ExitError](err); exited {
		return cli.SilentExit(cli.ExitFailed) // git has printed the reason
	}
	return err
}

// gitEnvironment adds the git configuration for the built-in servers to env. An argument would show the token to other
// users of the machine.
func gitEnvironment(env []string, access api.GitAccess, caFile string) []string {
	count, _ := strconv.Atoi(lookupVariable(env, "GIT_CONFIG_COUNT"))
	set := func(key, value string) {
		env = append(env, fmt.Sprintf("GIT_CONFIG_KEY_%d=%s", count, key), fmt.Sprintf("GIT_CONFIG_VALUE_%d=%s", count, value))
		count++
	}
	// This variable would override the servers' CA. As a setting, it still applies to other servers.
	if bundle := lookupVariable(env, "GIT_SSL_CAINFO"); bundle != "" {
		env = slices.DeleteFunc(slices.Clone(env), func(entry string) bool { return strings.HasPrefix(entry, "GIT_SSL_CAINFO=") })
		set("http.sslCAInfo", bundle)
	}
	login := base64.StdEncoding.EncodeToString([]byte(access.Credential.User + ":" + access.Credential.Password))
	for _, server := range access.Servers {
		url := "https://" + server + "/"
		set("url."+url+".insteadOf", "http://"+server+"/")
		set("http."+url+".sslCAInfo", caFile)
		set("http."+url+".schannelUseSSLCAInfo", "true")
		set("http."+url+".extraHeader", "Authorization: Basic "+login)
	}
	return append(env, "GIT_CONFIG_COUNT="+strconv.Itoa(count))
}

func lookupVariable(env []string, name string) string {
	for _, entry := range env {
		if value, found := strings.CutPrefix(entry, name+"="); found {
			return value
		}
	}
	return ""
}
