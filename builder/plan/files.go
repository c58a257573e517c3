package plan

import (
	"cmp"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/schema"
)

// InlineFiles returns the module's resources with each container file's source replaced by its
// bytes. An executable source gives mode 0755 unless the file sets a mode.
func (m Module) InlineFiles() ([]schema.Resource, error) {
	resources, total := slices.Clone(m.Resources), 0
	for i := range resources {
		resource := &resources[i]
		resource.Files = slices.Clone(resource.Files)
		for j := range resource.Files {
			if err := m.inlineFile("resource "+resource.ID, &resource.Files[j]); err != nil {
				return nil, err
			}
			if total += len(resource.Files[j].Data); total > maxInlined {
				return nil, fault.Failed(ReasonInvalidModule, remedyLargeFile,
					"resource %s: the module's files exceed %d bytes in total", resource.ID, maxInlined)
			}
		}
	}
	return resources, nil
}

// maxInlined leaves room in a manifest, which the registry limits to 4 MiB, for base64 encoding and for its other fields.
const maxInlined = 2 << 20

const remedyLargeFile = "deliver it as an archive artifact and mount that, or copy it into the image"

func (m Module) inlineFile(owner string, file *schema.ContainerFile) error {
	if file.Source == "" {
		return nil
	}
	name, err := m.resolvePath(owner, "source", file.Source)
	if err == nil {
		name, err = m.followLink(name)
	}
	if err != nil {
		return err
	}
	switch entry, isFile, err := m.lookUpFile(name); {
	case err != nil:
		return err
	case !isFile:
		return fault.Failed(ReasonInvalidModule, remedyLargeFile, "%s: source %q is a directory", owner, file.Source)
	case entry.Size > schema.MaxContainerFile:
		return fault.Failed(ReasonInvalidModule, remedyLargeFile,
			"%s: source %q has %d bytes; the limit is %d", owner, file.Source, entry.Size, schema.MaxContainerFile)
	case entry.Kind == archive.Executable:
		file.Mode = cmp.Or(file.Mode, "0755")
	}
	file.Source = ""
	file.Data, err = m.Files.Read(name)
	return err
}
