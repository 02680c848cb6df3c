# Packs files that package.sh has built. The binary stays as it is, because `muster cluster upgrade` compares checksums.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _buildhost localhost

Name: muster
Version: %{muster_version}
Release: 1
Summary: Runs a Docker Compose file on several machines
License: Apache-2.0
AutoReqProv: no
Requires: nftables
Recommends: (moby-engine or docker-ce or docker)
Recommends: git-core

%description
An agent runs beside Docker on every host. The agents form a cluster without a
control plane: any host may fail, and the others keep running.

%install
install -D "%{muster_program}" "%{buildroot}/usr/bin/muster"
cp -a "%{muster_shared}/usr" "%{buildroot}/"
mv "%{buildroot}/usr/share/zsh/vendor-completions" "%{buildroot}/usr/share/zsh/site-functions"

%post
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  if [ -e /etc/systemd/system/muster.service ]; then
    echo "muster: /etc/systemd/system/muster.service overrides this package's service, so the agent keeps its binary" >&2
    exit 0
  fi
  if [ "$1" = 1 ]; then systemctl enable --quiet muster; fi
  # Containers keep running while it restarts.
  if systemctl is-enabled --quiet muster; then systemctl restart muster; fi
fi

%preun
# An agent from `muster agent install` is not this package's.
if [ -e /etc/systemd/system/muster.service ]; then exit 0; fi
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then systemctl disable --now --quiet muster; fi

%postun
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi

%files
/usr/bin/muster
/usr/lib/systemd/system/muster.service
/usr/share/bash-completion/completions/muster
/usr/share/fish/vendor_completions.d/muster.fish
/usr/share/zsh/site-functions/_muster
/usr/share/man/man1/muster*
%dir /usr/share/doc/muster
%license /usr/share/doc/muster/copyright
