// Package recovery returns the modules and their data to a restored mesh. Package appbackup stores its [Progress], and runs its restores.
//
// A recovery follows the restore of the mesh from its target. It is a row and a reconciler instead of a run, because it can wait
// days for a node, and the mesh must be backed up meanwhile. The API shows it as a restore of "_mesh" from the lost nodes.
//
//   - Before any controller runs, the installer records each node's versions, stops the modules with lost data, and marks that
//     data as incomplete; see [Progress.Prepare].
//   - Each node is sent those versions, composed for the new addresses. A push would deploy newer builds and run release jobs.
//   - A surviving node that was changed after the backup returns its signed declaration. The controller cannot compose the changed
//     modules, so they stay as they are, unless they have lost data.
//   - A module's restore begins once its nodes have reported on its providers. It is an ordinary run, of only the lost parts.
//   - The controller cannot open another lost node's secrets, so the installer seals them again for the new machine.
package recovery
