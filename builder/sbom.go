package builder

import (
	"bytes"
	"fmt"
	"path"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
	"github.com/package-url/packageurl-go"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/schema"
)

// sbomVersion is the CycloneDX version to write, chosen for its wide tool support.
const sbomVersion = cdx.SpecVersion1_6

// generateSBOM returns a bundle's SBOM. The output is reproducible: its only timestamp is the commit time,
// and it has no serial number.
func (r *buildRun) generateSBOM(s plan.Step, source []archive.Entry, product compile.Product, built schema.Built) ([]byte, error) {
	parts, err := compile.Components(s.Language, source, product)
	if err != nil {
		return nil, classifyCompileError(err)
	}
	bom := cdx.NewBOM()
	bom.SpecVersion = sbomVersion
	bom.Metadata = &cdx.Metadata{
		Timestamp: r.clone.CommittedAt.UTC().Format(time.RFC3339),
		Component: &cdx.Component{
			BOMRef: "bundle", Type: cdx.ComponentTypeApplication, Group: r.module.Name, Name: s.Name, Version: r.clone.Commit,
			Hashes: &[]cdx.Hash{{Algorithm: cdx.HashAlgoSHA256, Value: strings.TrimPrefix(built.Digest, "sha256:")}},
		},
	}
	components := make([]cdx.Component, 0, len(parts))
	for _, part := range parts {
		components = append(components, toCycloneDXComponent(part))
	}
	bom.Components = &components
	var out bytes.Buffer
	if err := cdx.NewBOMEncoder(&out, cdx.BOMFileFormatJSON).SetEscapeHTML(false).EncodeVersion(bom, sbomVersion); err != nil {
		return nil, fmt.Errorf("encode SBOM for artifact %s: %w", s.Name, err)
	}
	return out.Bytes(), nil
}

func toCycloneDXComponent(part compile.Component) cdx.Component {
	purl := packageurl.NewPackageURL(part.Type, part.Namespace, part.Name, part.Version, nil, "").ToString()
	c := cdx.Component{
		BOMRef: purl, PackageURL: purl, Type: cdx.ComponentTypeLibrary, Name: part.Name, Version: part.Version, Scope: cdx.ScopeRequired,
	}
	switch part.Type {
	case packageurl.TypeGolang: // a Go module's name is its full path
		c.Name = path.Join(part.Namespace, part.Name)
	default:
		c.Group = part.Namespace
	}
	if part.BuildOnly {
		c.Scope = cdx.ScopeExcluded
	}
	var hashes []cdx.Hash
	if part.SHA256 != "" {
		hashes = append(hashes, cdx.Hash{Algorithm: cdx.HashAlgoSHA256, Value: part.SHA256})
	}
	if part.SHA512 != "" {
		hashes = append(hashes, cdx.Hash{Algorithm: cdx.HashAlgoSHA512, Value: part.SHA512})
	}
	if hashes != nil {
		c.Hashes = &hashes
	}
	return c
}
