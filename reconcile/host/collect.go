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

// leftOut stands for what is nobody's business but the node's.
const leftOut = "(left out)"

// bundleLines is how much of each log a support bundle has.
const bundleLines = 300

// collect makes a support bundle: what this host is, was told, did and sees. What is sealed, what
// files contain and the values of environments are left out; secrets that this host can open are
// taken out of everything else as well, since programs print them.
func (h *Host) collect(ctx context.Context, machine *commands.Machine, journal func() []commands.Entry) (command.CollectOut, error) {
	d := h.target()
	hide := strings.NewReplacer(h.secretsOf(d)...)
	parts := map[string]any{
		"host.json":     h.describe(),
		"report.json":   h.Report(ctx),
		"commands.json": journal(),
		"machine.txt":   aboutMachine(h.layout.State),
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
	if h.engine != nil {
		about, err := h.engine.About(ctx, h.labels())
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
		text, err := bundled(parts[name])
		if err != nil {
			return command.CollectOut{}, fmt.Errorf("collect %s: %w", name, err)
		}
		text = hide.Replace(text)
		header := tar.Header{Name: h.cfg.Node + "/" + name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now(), Typeflag: tar.TypeReg}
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
		return command.CollectOut{}, fmt.Errorf("the bundle has %d KiB, more than an answer carries", out.Len()>>10)
	}
	return command.CollectOut{Bundle: out.Bytes()}, nil
}

// describe is the configuration without what it is worth anything for.
func (h *Host) describe() any {
	config := h.cfg
	if config.Broker != nil {
		broker := schema.Credential{URL: leftOut, Fingerprint: config.Broker.Fingerprint}
		if u, err := url.Parse(config.Broker.URL); err == nil {
			broker.URL = u.Scheme + "://" + u.Host
		}
		config.Broker = &broker
	}
	return map[string]any{"version": h.cfg.Version, "config": config, "root": h.layout.Root, "state": h.layout.State}
}

// bundled is a text as it is, and anything else as JSON without the fields that may be secret.
func bundled(v any) (string, error) {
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
	data, err = json.MarshalIndent(without(tree), "", "  ")
	return string(data) + "\n", err
}

func without(v any) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = without(v[i])
		}
	case map[string]any:
		for name, value := range v {
			switch {
			case slices.Contains([]string{"sealed", "secrets", "token", "content", "data", "password", "signature"}, name):
				v[name] = leftOut
			case name == "env":
				if env, ok := value.(map[string]any); ok {
					for variable := range env {
						env[variable] = leftOut
					}
				}
			default:
				v[name] = without(value)
			}
		}
	}
	return v
}

// secretsOf pairs every secret that this host holds with what stands for it: the broker's
// password, what is sealed in the declaration, and each text in that where it is JSON.
func (h *Host) secretsOf(d *schema.Declaration) []string {
	var found []string
	if h.cfg.Broker != nil {
		found = append(found, h.cfg.Broker.URL, h.cfg.Broker.Password)
		if u, err := url.Parse(h.cfg.Broker.URL); err == nil {
			password, _ := u.User.Password()
			found = append(found, password)
		}
	}
	if d != nil {
		for _, r := range d.Resources {
			if r.Sealed == nil {
				continue
			}
			if content, err := h.content(r); err == nil {
				found = append(found, strings.TrimSpace(string(content)))
				var tree any
				if json.Unmarshal(content, &tree) == nil {
					found = append(found, textsOf(tree)...)
				}
			}
		}
	}
	// The longest first, or a part of one would leave the rest to be read.
	slices.SortFunc(found, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, secret := range slices.Compact(found) {
		if len(secret) >= shortestSecret {
			pairs = append(pairs, secret, leftOut)
		}
	}
	return pairs
}

// shortestSecret keeps a user's name or a port from being taken out of every word it is part of.
const shortestSecret = 8

func textsOf(v any) []string {
	var texts []string
	switch v := v.(type) {
	case string:
		texts = append(texts, v)
	case []any:
		for _, each := range v {
			texts = append(texts, textsOf(each)...)
		}
	case map[string]any:
		for _, each := range v {
			texts = append(texts, textsOf(each)...)
		}
	}
	return texts
}

// aboutMachine is what the kernel says of disk, memory and load.
func aboutMachine(dir string) string {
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
