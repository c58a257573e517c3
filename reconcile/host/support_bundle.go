package host

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/schema"
)

// omitted replaces sensitive values in a support bundle.
const omitted = "(redacted)"

// bundleLines is the number of lines of each log in a support bundle.
const bundleLines = 300

// supportBundler collects support bundles.
type supportBundler struct {
	*environment
	node     *nodeState
	reporter *reporter
	resolver *resourceResolver
}

// collectSupportBundle returns a tarball of the host's configuration, declaration, report, command journal
// and logs. It omits encrypted secrets, file contents and environment values. Programs sometimes print
// secrets, so it also redacts the plaintext of the node's secrets wherever it appears.
func (sb *supportBundler) collectSupportBundle(ctx context.Context, machine *commands.Machine, journal func() []commands.Entry) (command.CollectOut, error) {
	d := sb.node.currentDeclaration()
	redactor := strings.NewReplacer(sb.secretRedactionPairs(d)...)
	parts := map[string]any{
		"host.json":     sb.describeConfig(),
		"report.json":   sb.reporter.report(ctx),
		"commands.json": journal(),
		"machine.txt":   describeMachine(sb.layout.State),
	}
	if d != nil {
		parts["declaration.json"] = d
		for _, r := range d.Resources {
			if r.Type != schema.TypeContainer && r.Type != schema.TypeService {
				continue
			}
			log, err := machine.Tail(ctx, r.ID, bundleLines)
			if err != nil {
				log = err.Error()
			}
			parts["logs/"+strings.ReplaceAll(r.ID, "/", ".")+".log"] = log
		}
	}
	if sb.engine != nil {
		about, err := sb.engine.About(ctx, sb.ownerLabels())
		if err != nil {
			about = err.Error()
		}
		parts["engine.txt"] = about
	}
	var out bytes.Buffer
	zipped := gzip.NewWriter(&out)
	packed := tar.NewWriter(zipped)
	names := make([]string, 0, len(parts))
	for name := range parts {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		text, err := encodeSupportBundleFile(parts[name])
		if err != nil {
			return command.CollectOut{}, fmt.Errorf("encode support bundle file %s: %w", name, err)
		}
		text = redactor.Replace(text)
		header := tar.Header{Name: sb.cfg.Node + "/" + name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now(), Typeflag: tar.TypeReg}
		if err := packed.WriteHeader(&header); err != nil {
			return command.CollectOut{}, err
		}
		if _, err := packed.Write([]byte(text)); err != nil {
			return command.CollectOut{}, err
		}
	}
	if err := errors.Join(packed.Close(), zipped.Close()); err != nil {
		return command.CollectOut{}, err
	}
	if out.Len() > command.MaxBundle {
		return command.CollectOut{}, fmt.Errorf("support bundle of %d KiB exceeds the response size limit", out.Len()>>10)
	}
	return command.CollectOut{Bundle: out.Bytes()}, nil
}

// describeConfig returns the host's version, directories and configuration, without the broker credentials.
func (sb *supportBundler) describeConfig() any {
	config := sb.cfg
	if config.Broker != nil {
		broker := schema.Credential{URL: omitted, Fingerprint: config.Broker.Fingerprint}
		if u, err := url.Parse(config.Broker.URL); err == nil {
			broker.URL = u.Scheme + "://" + u.Host
		}
		config.Broker = &broker
	}
	return map[string]any{"version": sb.cfg.Version, "config": config, "root": sb.layout.Root, "state": sb.layout.State}
}

// encodeSupportBundleFile returns the text to store for v in a support bundle. Strings are stored as they
// are. Other values are encoded as JSON, with sensitive fields removed.
func encodeSupportBundleFile(v any) (string, error) {
	if text, ok := v.(string); ok {
		return text, nil
	}
	data, err := json.Marshal(v)
	if err != nil {
		return "", err
	}
	var tree any
	if err := json.Unmarshal(data, &tree); err != nil {
		return "", err
	}
	data, err = json.MarshalIndent(omitSensitiveFields(tree), "", "  ")
	return string(data) + "\n", err
}

func omitSensitiveFields(v any) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = omitSensitiveFields(v[i])
		}
	case map[string]any:
		for name, value := range v {
			switch {
			case slices.Contains([]string{"sealed", "secrets", "token", "content", "data", "password", "signature"}, name):
				v[name] = omitted
			case name == "env":
				if env, ok := value.(map[string]any); ok {
					for variable := range env {
						env[variable] = omitted
					}
				}
			default:
				v[name] = omitSensitiveFields(value)
			}
		}
	}
	return v
}

// secretRedactionPairs returns arguments for [strings.NewReplacer] that redact the broker password and the
// decrypted secrets in d. If a secret is a JSON document, each string in it is also redacted separately.
func (sb *supportBundler) secretRedactionPairs(d *schema.Declaration) []string {
	var found []string
	if sb.cfg.Broker != nil {
		found = append(found, sb.cfg.Broker.URL, sb.cfg.Broker.Password)
		if u, err := url.Parse(sb.cfg.Broker.URL); err == nil {
			password, _ := u.User.Password()
			found = append(found, password)
		}
	}
	if d != nil {
		for _, r := range d.Resources {
			if r.Sealed == nil {
				continue
			}
			if content, err := sb.resolver.fileContent(r); err == nil {
				found = append(found, strings.TrimSpace(string(content)))
				var tree any
				if json.Unmarshal(content, &tree) == nil {
					found = append(found, collectJSONStrings(tree)...)
				}
			}
		}
	}
	// Redact longer secrets first. Given the secrets "abc" and "abcdef", redacting "abc" first would leave
	// "def" readable.
	slices.SortFunc(found, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, secret := range slices.Compact(found) {
		if len(secret) >= minBundleSecretLength {
			pairs = append(pairs, secret, omitted)
		}
	}
	return pairs
}

// minBundleSecretLength prevents short values, such as a user name or port, from being redacted inside
// ordinary words.
const minBundleSecretLength = 8

func collectJSONStrings(v any) []string {
	var texts []string
	switch v := v.(type) {
	case string:
		texts = append(texts, v)
	case []any:
		for _, member := range v {
			texts = append(texts, collectJSONStrings(member)...)
		}
	case map[string]any:
		for _, member := range v {
			texts = append(texts, collectJSONStrings(member)...)
		}
	}
	return texts
}

// describeMachine returns the free space in dir and the kernel's version, load, uptime and memory statistics.
func describeMachine(dir string) string {
	text := fmt.Sprintf("%s free: %d MB\n", dir, files.FreeSpace(dir)>>20)
	for _, name := range []string{"/proc/version", "/proc/loadavg", "/proc/uptime", "/proc/meminfo"} {
		data, err := os.ReadFile(name)
		if err != nil {
			data = []byte(err.Error() + "\n")
		}
		text += "\n" + name + "\n" + string(data)
	}
	return text
}
