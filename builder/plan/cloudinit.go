package plan

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/machines/userdata"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/schema"
)

// maxCloudInit limits a cloud-init file, which is embedded in the manifest.
const maxCloudInit = 64 << 10

// secretReference matches a reference to a secret, which is not valid shell syntax either.
var secretReference = regexp.MustCompile(`\$\{secret\.[\w-]+\}`)

// InlineProfiles returns the module's profiles with the text of their cloud-init files, but without their images.
func (m Module) InlineProfiles() (map[string]schema.BuiltProfile, error) {
	if len(m.Profiles) == 0 {
		return nil, nil
	}
	built := map[string]schema.BuiltProfile{}
	for _, name := range slices.Sorted(maps.Keys(m.Profiles)) {
		text, err := m.readCloudInit("profile "+name, m.Profiles[name].CloudInit)
		if text != "" {
			err = checkProfileUserData(m.Profiles[name].CloudInit, text)
		}
		if err != nil {
			return nil, err
		}
		built[name] = schema.BuiltProfile{CloudInit: text, Labels: m.Profiles[name].Labels, Steps: m.Profiles[name].Steps}
	}
	return built, nil
}

func checkProfileUserData(source, text string) error {
	for i, line := range strings.Split(text, "\n") {
		if reference := secretReference.FindString(line); reference != "" {
			return fault.Failed(ReasonInvalidModule, `deliver it once the machine has joined, with a "path" in the "own-secrets" of a module on that node`,
				"%s:%d: a profile cannot use %s, because a secret is sealed to a node", source, i+1, reference)
		}
	}
	return explainUserDataError(source, userdata.Check(text))
}

func explainUserDataError(source string, err error) error {
	if err == nil {
		return nil
	}
	return fault.Failed(ReasonInvalidModule, "correct the file; cloud-init would ignore it, or a part of it", "%s: %w", source, err)
}

// inlineUserData adds a VM's cloud-init file to its files.
func (m Module) inlineUserData(machine *schema.Resource) error {
	text, err := m.readCloudInit("resource "+machine.ID, machine.CloudInit)
	if err != nil {
		return err
	}
	if text == "" {
		return nil
	}
	for i, line := range strings.Split(text, "\n") {
		if problem := m.describeInvalidReference(line); problem != "" {
			return fault.Failed(ReasonInvalidModule, `write $${ where the guest should see ${`, "%s:%d: %s", machine.CloudInit, i+1, problem)
		}
	}
	machine.Files, err = userdata.Files(vm.UserData, text)
	return explainUserDataError(machine.CloudInit, err)
}

// describeInvalidReference checks the ${…} references in text by the rules for a container's file in this module.
func (m Module) describeInvalidReference(text string) string {
	if references, err := schema.References(text); err == nil && len(references) == 0 {
		return ""
	}
	probe := *m.Module
	probe.Resources = slices.Insert(slices.Clone(m.Resources), 0, schema.Resource{
		ID: "cloud-init", Type: schema.TypeContainer, Artifact: "os", Files: []schema.ContainerFile{{Target: vm.UserData, Content: &text}},
	})
	encoded, _ := json.Marshal(probe) // a parsed module can be encoded
	_, err := schema.ParseModule("", encoded)
	problems, _ := errors.AsType[schema.Errors](err)
	for _, problem := range problems {
		if problem.Path == "resources[0].files[0].content" {
			return problem.Message
		}
	}
	return ""
}

// readCloudInit returns the text of a user data file, or "" if source is empty.
func (m Module) readCloudInit(owner, source string) (string, error) {
	if source == "" {
		return "", nil
	}
	name, err := m.resolveToRepoPath(owner, "cloud-init", source)
	if err == nil {
		name, err = m.followLink(name)
	}
	if err != nil {
		return "", err
	}
	switch entry, isFile, err := m.lookUpFile(name); {
	case err != nil:
		return "", err
	case !isFile:
		return "", fault.Failed(ReasonInvalidModule, "name a file, such as user-data.yaml", "%s: cloud-init %q is a directory", owner, source)
	case entry.Size > maxCloudInit:
		return "", fault.Failed(ReasonInvalidModule, "put large files in the disk image",
			"%s: cloud-init %q has %d bytes; the limit is %d", owner, source, entry.Size, maxCloudInit)
	}
	data, err := m.Files.Read(name)
	if err != nil {
		return "", err
	}
	if len(data) == 0 || !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0 {
		return "", fault.Failed(ReasonInvalidModule, "write UTF-8 text that starts with #cloud-config, or with #! for a script",
			"%s: cloud-init would ignore the file %q", owner, source)
	}
	return string(data), nil
}
