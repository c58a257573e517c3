// Package cloudjoin writes the cloud-init user data that turns a new Debian or Ubuntu machine into a node.
//
// The file has one script, which installs a container engine and restic, downloads mesh-host from a controller and joins.
// The script does not use cloud-init's own list of packages, because it must keep an engine that the image already has.
// The file asks cloud-init to append its lists, so it can follow other user data in a multipart archive.
package cloudjoin

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/install/prerequisites"
	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/shellword"
	"github.com/mesh-control/mesh/reconcile/api"
)

// maxSize is the smallest limit on user data among cloud providers, that of Amazon EC2.
const maxSize = 16_000

// directory holds the script and its inputs on the machine. The script removes it after joining.
const directory = "/var/lib/mesh-join"

// Script is the path of the script on the machine.
const Script = directory + "/join.sh"

//go:embed join.sh
var script string

// Invitation is what a machine needs to join.
type Invitation struct {
	Token    api.JoinToken
	Validity time.Duration // how long the machine tries to reach a controller
	CA       string        // PEM certificate of the controllers' CA
	Arch     string        // the architecture of the build, such as amd64
	Digest   string        // sha256:<hex> of the tar file with mesh-host
}

type cloudConfig struct {
	MergeHow string     `yaml:"merge_how"`
	Files    []file     `yaml:"write_files"`
	Commands [][]string `yaml:"runcmd"` // must be last; see WithoutCommand
}

type file struct {
	Path        string `yaml:"path"`
	Permissions string `yaml:"permissions"`
	Content     string `yaml:"content"`
}

// UserData returns a #cloud-config document. It contains the join token, so it is a secret.
func UserData(in Invitation) (string, error) {
	request, err := json.Marshal(api.HostDownloadIn{Node: in.Token.Node, Nonce: in.Token.Nonce})
	if err != nil {
		return "", err
	}
	var settings strings.Builder
	for _, setting := range [][2]string{
		{"controllers", strings.Join(failover.Addresses(strings.TrimPrefix(in.Token.URL, "https://"), in.Token.Addresses), " ")},
		{"url", "https://" + pki.ControllerName + api.HostDownload.Path()},
		{"arch", in.Arch},
		{"sha256", strings.TrimPrefix(in.Digest, "sha256:")},
		{"seconds", strconv.Itoa(int(in.Validity.Seconds()))},
	} {
		fmt.Fprintf(&settings, "%s=%s\n", setting[0], shellword.Quote(setting[1]))
	}
	config := cloudConfig{MergeHow: "list(append)+dict(no_replace,recurse_list)+str()", Commands: [][]string{{"sh", Script}}}
	for _, f := range [][2]string{
		{"settings", settings.String()}, {"token", in.Token.String() + "\n"}, {"request.json", string(request) + "\n"}, {"ca.pem", in.CA}, {"join.sh", script},
		{"packages.sh", prerequisites.PackagesScript},
	} {
		config.Files = append(config.Files, file{Path: directory + "/" + f[0], Permissions: "0600", Content: f[1]})
	}
	body, err := yaml.Marshal(config)
	if err != nil {
		return "", fmt.Errorf("encode the user data for node %s: %w", in.Token.Node, err)
	}
	text := fmt.Sprintf("#cloud-config\n# Joins one machine to a mesh as node %s, before %s. Treat this file as a password.\n%s",
		in.Token.Node, in.Token.Expires.Format(time.RFC3339), body)
	if len(text) > maxSize {
		return "", &api.Error{
			Code: api.CodeBlocked, Message: fmt.Sprintf("the user data for node %s has %d bytes, but providers accept %d", in.Token.Node, len(text), maxSize),
			Remedy: "invite the node without --cloud-init",
		}
	}
	return text, nil
}

// WithoutCommand returns the result of [UserData] without its runcmd. The caller must have the machine run [Script].
func WithoutCommand(userData string) string {
	files, _, _ := strings.Cut(userData, "\nruncmd:")
	return files + "\n"
}
