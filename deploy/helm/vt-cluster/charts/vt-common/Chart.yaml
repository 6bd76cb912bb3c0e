# Helm loads dependencies only from a chart's own `charts` directory, and prints a warning for each symbolic link. So this library is stored
# in vt-cluster, and only vt-single needs a link. Both charts install from a checkout without `helm dependency build`.
apiVersion: v2
name: vt-common
description: Templates shared by vt-cluster and vt-single
type: library
# The library is never published separately, so its version does not follow releases.
version: 1.0.0
