-- A loop that appends to an array gets the same array as one that copies it, whatever the type of its items.
create function built() returns text language plpgsql as $$
declare j jsonb[]; v vector[]; c varchar[]; short varchar(2)[]; n numeric(4,1)[]; copy jsonb[];
begin
  for i in 1..300 loop
    j := array_append(j, jsonb_build_object('i', i)); v := v || array[i, 0.5]::vector; c := c || i::varchar;
    short := short || (i % 99)::varchar; n := n || i / 7.0;
    if i = 150 then copy := j; j := j || array['1', null]::jsonb[]; end if;
  end loop;
  begin short := short || 'long'::varchar; exception when string_data_right_truncation then short := short || 'no'::varchar; end;
  return concat_ws(' ', md5(j::text), cardinality(copy), j[302], md5(v::text), v[300], md5(c::text), short[300:], n[299:]);
end $$;
select built();
select built();
