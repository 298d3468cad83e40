apiVersion: v2
name: quire
description: A replicated log for streams, queues, caches and counters
type: application
home: https://github.com/quirelog/quire
kubeVersion: ">=1.27.0-0"
# packaging/release.sh replaces both with the version of the release.
version: 0.3.0
appVersion: "0.3.0"
