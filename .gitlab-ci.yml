# Publishes a release when its tag is pushed. docs/internals/releasing.md explains how to verify the signatures.
workflow:
  rules:
    - if: $CI_COMMIT_TAG =~ /^v/

stages: [make, sign, publish]

make:
  stage: make
  image: rust:1.95-bookworm
  timeout: 3h
  script:
    - make release VT_CACHE_DIR=/cache TAG="$CI_COMMIT_TAG" REGISTRY="$CI_REGISTRY_IMAGE"
  artifacts:
    paths: [dist]

sign:
  stage: sign
  image: alpine:3.22
  variables:
    GIT_STRATEGY: none
  # Keyless signing with this pipeline's identity. The public Sigstore trusts gitlab.com; elsewhere, pass --key to cosign.
  id_tokens:
    SIGSTORE_ID_TOKEN:
      aud: sigstore
  script:
    - apk add --no-cache cosign skopeo
    - cosign sign-blob --yes --bundle dist/SHA256SUMS.bundle dist/SHA256SUMS
    - image="$CI_REGISTRY_IMAGE/vt/vt"
    - echo "$CI_REGISTRY_PASSWORD" | cosign login "$CI_REGISTRY" --username "$CI_REGISTRY_USER" --password-stdin
    - skopeo copy --preserve-digests --digestfile digest "oci-archive:$(echo dist/*-image-amd64.tar)" "docker://$image:${CI_COMMIT_TAG#v}"
    - cosign sign --yes "$image@$(cat digest)"
  artifacts:
    paths: [dist/SHA256SUMS.bundle]

publish:
  stage: publish
  image: registry.gitlab.com/gitlab-org/cli:latest
  variables:
    GLAB_ENABLE_CI_AUTOLOGIN: "true"
  script:
    - glab release create "$CI_COMMIT_TAG" --notes-file dist/NOTES.md --use-package-registry dist/*
