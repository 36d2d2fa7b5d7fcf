# Packages the files that build.sh stages in %%{tree}.
Name: talus
Version: %{talus_version}
Release: 1
Summary: Redis-compatible, strongly consistent, durable key-value service
License: Apache-2.0
Requires(post): /usr/sbin/useradd
Recommends: ca-certificates

%description
Any Redis client works with Talus. A write is acknowledged after it is on the
disks of a majority of the nodes, and failover is automatic.

%install
cp -a %{tree}/. %{buildroot}

%post -f %{here}/installed.sh

%preun -f %{here}/removing.sh

%files
%dir %verify(not group mode) /etc/talus
%config(noreplace) /etc/talus/talus.toml
/usr/bin/talus
/usr/lib/systemd/system/talus.service
/usr/share/bash-completion/completions/talus
/usr/share/fish/vendor_completions.d/talus.fish
/usr/share/zsh/site-functions/_talus
%doc /usr/share/doc/talus
%doc /usr/share/man/man1/*
