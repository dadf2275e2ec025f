-- The function behind PostgreSQL's view pg_stat_activity. Here the views come first.
SELECT a.datid, a.pid, a.usesysid, a.application_name, a.state, a.query, a.wait_event_type, a.wait_event,
       a.xact_start, a.query_start, a.backend_start, a.state_change,
       a.client_addr::text, a.client_hostname, a.client_port, a.backend_xid::text, a.backend_xmin::text, a.backend_type,
       s.ssl, s.version, s.cipher, s.bits, s.client_dn, s.client_serial, s.issuer_dn,
       false, NULL::text, false, false, a.leader_pid, a.query_id
FROM pg_catalog.pg_stat_activity a LEFT JOIN pg_catalog.pg_stat_ssl s ON s.pid = a.pid
WHERE $1 IS NULL OR a.pid = $1
