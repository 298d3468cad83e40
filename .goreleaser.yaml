# The binaries, archives and Linux packages of a release. Run packaging/release.sh, not goreleaser: the script sets
# the variables, replaces the line targets, and runs goreleaser in a directory where src links to the checkout and
# stage has the other files to pack.
#
# Every timestamp is the commit's, and every owner and mode is explicit, so that the output is reproducible.
version: 2
project_name: quire

snapshot:
  version_template: "{{ .Env.VERSION }}"

builds:
  - dir: src
    main: ./cmd/quire
    targets: [linux_amd64, linux_arm64, darwin_amd64, darwin_arm64, windows_amd64]
    env: [CGO_ENABLED=0]
    flags: [-trimpath, -buildvcs=false]
    ldflags:
      - -s -w
      - -X github.com/quirelog/quire/internal/base/buildinfo.linkedVersion={{ .Version }}
      - -X github.com/quirelog/quire/internal/base/buildinfo.linkedCommit={{ .Env.COMMIT }}
    mod_timestamp: "{{ .Env.SOURCE_DATE_EPOCH }}"

archives:
  - name_template: "quire_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    formats: [tar.gz]
    format_overrides:
      - goos: windows
        formats: [zip]
    builds_info: { owner: root, group: root, mode: 0755, mtime: "{{ .Env.COMMIT_DATE }}" }
    files:
      - src: "stage/doc/*"
        dst: .
        info: &file { owner: root, group: root, mode: 0644, mtime: "{{ .Env.COMMIT_DATE }}" }
      - { src: "stage/completions/*", dst: completions, info: *file }
      - { src: "stage/man/*", dst: man, info: *file }
      - { src: "stage/systemd/*", dst: systemd, info: *file }

nfpms:
  - formats: [deb, rpm]
    file_name_template: "quire_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    description: |-
      Replicated log for streams, queues, caches and counters
      Quire is a durable, replicated, append-only log. This package has the broker,
      its command line and a systemd unit.
    maintainer: The Quire Authors
    homepage: https://github.com/quirelog/quire
    license: Apache-2.0
    section: database
    bindir: /usr/bin
    mtime: "{{ .Env.COMMIT_DATE }}"
    rpm:
      buildhost: localhost
    scripts:
      postinstall: src/packaging/linux/postinstall.sh
      preremove: src/packaging/linux/preremove.sh
      postremove: src/packaging/linux/postremove.sh
    overrides:
      deb:
        dependencies: [passwd]
        recommends: [ca-certificates, procps]
      rpm:
        dependencies: [/usr/sbin/useradd]
        recommends: [ca-certificates]
    contents:
      - { dst: /etc/quire, type: dir, packager: rpm, file_info: { mode: 0755 } }
      - { dst: /usr/share/doc/quire, type: dir, packager: rpm, file_info: { mode: 0755 } }
      - src: "stage/systemd/quire.yaml"
        dst: /etc/quire/quire.yaml
        type: config|noreplace
      - src: "stage/systemd/quire.service"
        dst: /usr/lib/systemd/system/quire.service
      - src: "stage/man/*"
        dst: /usr/share/man/man1/
      - src: "stage/doc/*"
        dst: /usr/share/doc/quire/
      - src: "stage/completions/quire.bash"
        dst: /usr/share/bash-completion/completions/quire
      - src: "stage/completions/quire.fish"
        dst: /usr/share/fish/vendor_completions.d/quire.fish
      - src: "stage/completions/quire.zsh"
        dst: /usr/share/zsh/vendor-completions/_quire
        packager: deb
      - src: "stage/completions/quire.zsh"
        dst: /usr/share/zsh/site-functions/_quire
        packager: rpm

checksum:
  disable: true # release.sh computes them, for its other files too
