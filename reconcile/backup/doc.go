// Package backup writes a mesh's state to a single file, and loads it during a restore.
//
// The file (see [archive]) contains a snapshot of the database, the first node's keys and identity
// ([Installation]), and the control plane's artifacts. Unless the backup includes images, the other modules
// are rebuilt from source after a restore; the summary lists them. Module data is not included.
//
// The running controller streams the file to the client, encrypted to the public recovery key, and never
// writes it to disk. An interrupted download is detected as truncated.
//
// The database is stored as rows, with the list of applied migrations. A restore applies exactly those
// migrations, loads the rows, and then applies any newer migrations. A backup can therefore be restored by
// the release that wrote it or by any later one. The installer is built without plugins, so the controller
// records the SQL of their migrations, and the backup includes it.
//
// A restored control plane starts a new [Epoch]. Hosts accept its declarations even if they have received
// generations newer than the backup, and from then on reject the old control plane's.
//
// See docs/design/installer.md.
package backup
