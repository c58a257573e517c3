package builder

import (
	"errors"
	"syscall"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Reason codes of a [schema.BuildError]. Packages clone, plan and compile define more.
const (
	ReasonMalformedJob     = schema.ReasonMalformedJob
	ReasonOtherRecipe      = "OtherRecipe"
	ReasonCredential       = "CredentialUnusable"
	ReasonNoModule         = plan.ReasonNoModule
	ReasonInvalidModule    = plan.ReasonInvalidModule
	ReasonOtherModule      = "OtherModule"
	ReasonPathOutside      = plan.ReasonPathOutside
	ReasonLanguage         = plan.ReasonLanguage
	ReasonNoToolchain      = "NoToolchain"
	ReasonNoEngine         = "NoContainerEngine"
	ReasonEngineLacks      = "EngineDoesNotConfine" // no longer returned, but stored results of earlier releases may have it
	ReasonArchive          = plan.ReasonArchive
	ReasonCompile          = compile.ReasonCompile
	ReasonImage            = plan.ReasonImage
	ReasonBuildKit         = "BuildKitUnavailable"
	ReasonNetworkOff       = plan.ReasonNetworkOff
	ReasonSecretMissing    = plan.ReasonSecretMissing
	ReasonOutOfMemory      = "BuildOutOfMemory"
	ReasonDockerfile       = plan.ReasonDockerfile
	ReasonUpstream         = "UpstreamUnavailable"
	ReasonUntrusted        = "ImageNotTrusted"
	ReasonUnpublished      = schema.ReasonBaseNotPublished
	ReasonOwnOutput        = "MadeFromOwnOutput"
	ReasonPlatform         = schema.ReasonPlatformUnavailable
	ReasonStoredDiffers    = "StoredArtifactDiffers"
	ReasonTooLarge         = "ArtifactTooLarge"
	ReasonPublish          = "PublishFailed"
	ReasonDeadline         = "DeadlineExceeded"
	ReasonDiskShort        = "DiskShort"
	ReasonCancelled        = "Cancelled"
	ReasonInternal         = "InternalError"
	ReasonTooManyAttempts  = "TooManyAttempts"
	ReasonWorkingDirectory = "WorkingDirectory"
)

const remedyDiskShort = "free up disk space on the builder's node, or reduce the size of the build"

// toBuildError converts an error to the outcome and error of a build result.
func toBuildError(err error) (schema.Outcome, *schema.BuildError) {
	out := &schema.BuildError{Reason: ReasonInternal, Message: err.Error()}
	if errors.Is(err, registry.ErrUntrusted) { // whichever step needed the image
		out.Reason, out.Remedy = ReasonUntrusted, remedyUntrusted
	} else if f, ok := errors.AsType[*fault.Error](err); ok {
		out.Reason, out.Remedy = f.Reason, f.Remedy
		if f.Refused {
			return schema.OutcomeRefused, out
		}
	} else if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		out.Reason, out.Remedy = ReasonDiskShort, remedyDiskShort
	}
	return schema.OutcomeFailed, out
}
