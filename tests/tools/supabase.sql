-- A schema in the style of Supabase's templates and guides. The first part stands in for what the platform provides.
create schema extensions;
create extension if not exists vector with schema extensions;
set search_path = "$user", public, extensions;
create schema auth;
create table auth.users (id uuid primary key default gen_random_uuid(), raw_user_meta_data jsonb);
create function auth.uid() returns uuid language sql stable as $$
  select (nullif(current_setting('request.jwt.claims', true), '')::jsonb ->> 'sub')::uuid
$$;
grant usage on schema public, auth, extensions to authenticated;
alter default privileges in schema public grant all on tables to authenticated;
alter default privileges in schema public grant all on functions to authenticated;

-- User management: signing up creates a profile, which only its owner can change.
create table profiles (
  id uuid primary key references auth.users on delete cascade,
  name text unique check (char_length(name) >= 3),
  updated_at timestamptz
);
alter table profiles enable row level security;
create policy "Everyone reads profiles" on profiles for select using (true);
create policy "Owners change profiles" on profiles for update to authenticated using ((select auth.uid()) = id);

create function add_profile() returns trigger language plpgsql security definer set search_path = '' as $$
begin
  insert into public.profiles (id, name) values (new.id, new.raw_user_meta_data ->> 'name');
  return new;
end $$;
create trigger add_profile after insert on auth.users for each row execute procedure public.add_profile();

create function touch() returns trigger language plpgsql as $$
begin
  new.updated_at = timezone('utc'::text, now());
  return new;
end $$;
create trigger touch before update on profiles for each row execute function touch();

-- Search over the documents of the current user.
create table documents (
  id bigint primary key generated always as identity,
  owner uuid not null default auth.uid() references profiles on delete cascade,
  content text,
  metadata jsonb,
  fts tsvector generated always as (to_tsvector('english', content)) stored,
  embedding extensions.vector(3)
);
create index on documents using gin (fts);
create index on documents using hnsw (embedding extensions.vector_cosine_ops);
alter table documents enable row level security;
create policy "Owners use documents" on documents to authenticated using (owner = (select auth.uid()));

create function match_documents(query_embedding extensions.vector(3), match_count int default null, filter jsonb default '{}')
returns table (id bigint, content text, similarity float) language plpgsql as $$
#variable_conflict use_column
begin
  return query
    select id, content, 1 - (embedding operator(extensions.<=>) query_embedding) from documents
    where metadata @> filter order by embedding <=> query_embedding limit match_count;
end $$;

-- Reciprocal rank fusion of a keyword search and a vector search.
create function hybrid_search(
  query_text text, query_embedding extensions.vector(3), match_count int, text_weight float = 1, rrf_k int = 50
) returns setof documents language sql as $$
  with by_words as (
    select id, row_number() over (order by ts_rank_cd(fts, websearch_to_tsquery(query_text)) desc) as rank
    from documents where fts @@ websearch_to_tsquery(query_text) order by rank limit match_count * 2
  ), by_meaning as (
    select id, row_number() over (order by embedding <=> query_embedding) as rank
    from documents order by rank limit match_count * 2
  )
  select documents.* from by_words full join by_meaning using (id) join documents using (id)
  order by coalesce(text_weight / (rrf_k + by_words.rank), 0) + coalesce(1.0 / (rrf_k + by_meaning.rank), 0) desc
  limit least(match_count, 30)
$$;
